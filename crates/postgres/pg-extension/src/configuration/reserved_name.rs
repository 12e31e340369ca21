//! Only the instance process may be the synchronous standby.
//!
//! PostgreSQL takes any client with the right `application_name` for it, and a client that pretended to be it could
//! acknowledge commits that no storage node has. So the name is refused to everybody whose process, as the kernel tells it
//! about a unix socket, is not the instance process.

use std::ffi::{CStr, c_char, c_void};

use crate::binding::pg_sys::{self, GucSource, GucStringCheckHook};
use crate::binding::{pg_guard, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::server::errors;
use crate::session::client_socket;

static mut STOCK_CHECK: GucStringCheckHook = None;

/// Puts our check before PostgreSQL's own; in the postmaster.
pub fn install() {
    if settings::synchronous_name().is_empty() {
        return;
    }
    // SAFETY: a setting that is a text begins with the common part.
    unsafe {
        match settings::find(c"application_name") {
            Some(setting) if (*setting).vartype == pg_sys::config_type::PGC_STRING => {
                let setting = setting.cast::<pg_sys::config_string>();
                STOCK_CHECK = (*setting).check_hook;
                (*setting).check_hook = Some(check);
            }
            _ => errors::die(
                "PostgreSQL has no setting application_name".to_owned(),
                "Use an unmodified PostgreSQL.",
            ),
        }
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn check(value: *mut *mut c_char, extra: *mut *mut c_void, source: GucSource::Type) -> bool {
    // SAFETY: PostgreSQL's own check, with its own arguments; set before any process could call us.
    let accepted = unsafe { STOCK_CHECK.is_none_or(|stock| pg_guard_ffi_boundary(|| stock(value, extra, source))) };
    // SAFETY: PostgreSQL gives a text, or null for an unset default.
    let name = unsafe {
        if (*value).is_null() {
            c""
        } else {
            CStr::from_ptr(*value)
        }
    };
    // Standbys are matched without regard to case (syncrep.c).
    let reserved = name
        .to_bytes()
        .eq_ignore_ascii_case(settings::synchronous_name().as_bytes());
    accepted && (!reserved || is_instance_process())
}

/// Whether the client is the instance process. Without `borealis.instance_pid` (tests) any client may be.
pub fn is_instance_process() -> bool {
    let Some(instance) = settings::instance_pid() else {
        return true;
    };
    let Some(socket) = client_socket::own() else {
        return false;
    };
    let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
    let mut bytes = size_of::<libc::ucred>() as libc::socklen_t;
    // SAFETY: room for what the kernel writes, and its size. On other sockets than unix ones it fails or gives no process.
    let known = unsafe {
        libc::getsockopt(
            socket,
            libc::SOL_SOCKET,
            libc::SO_PEERCRED,
            (&raw mut peer).cast(),
            &raw mut bytes,
        )
    };
    known == 0 && peer.pid == instance
}
