//! `ClientAuthentication_hook`: PostgreSQL has authenticated a client, or is about to reject it.

use std::ffi::c_int;

use super::before_authentication;
use crate::binding::{pg_guard, pg_sys};
use crate::load::accounting;
use crate::memory::sizing;
use crate::replication::consumer;
use crate::session::client_socket::{AuthenticationHook, CLIENT_AUTHENTICATION_HOOK, Port};
use crate::session::{audit, authentication, builtin_hba, handover, pooling, send_guard, shipper_login};
use crate::wal::walsender;

static mut PREVIOUS: AuthenticationHook = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = CLIENT_AUTHENTICATION_HOOK;
        CLIENT_AUTHENTICATION_HOOK = Some(dispatch);
    }
    pooling::note_own_authentication_hook();
}

/// The order matters. `builtin_hba` restores PostgreSQL's output methods before `send_guard` wraps them, and the handover comes last,
/// so that the proxy keeps a client that another handler refuses.
#[pg_guard]
unsafe extern "C-unwind" fn dispatch(port: *mut pg_sys::Port, status: c_int) {
    let is_authenticated = status == pg_sys::STATUS_OK as c_int;
    // SAFETY: `PREVIOUS` was set in `install`. The port is this process's, and PostgreSQL calls the hook in the transaction in which it
    // looks up the role next.
    unsafe {
        // If a build of PostgreSQL ever bypasses the patch, its own method must not be enough for a role that needs a token.
        before_authentication::dispatch_once();
        authentication::conclude(port.cast(), status, PREVIOUS);
        builtin_hba::stop_watching();
        if is_authenticated {
            handover::refuse_foreign_trust();
            shipper_login::admit(port.cast());
            let login = port.cast::<Port>();
            accounting::note_login((*login).user_name, (*login).database_name);
            if !builtin_hba::is_shipper() {
                sizing::count_backend();
            }
            if !builtin_hba::is_shipper() && !handover::is_returning() {
                audit::note_authenticated();
            }
        }
        send_guard::begin();
        walsender::begin();
        if is_authenticated {
            consumer::admit((*port).user_name);
        }
        if is_authenticated && handover::is_enabled() {
            handover::take_client(port.cast());
        }
    }
}
