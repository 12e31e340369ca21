//! IAM authentication: a member of `rds_iam` sends a token as its password, and the instance process verifies it.
//!
//! Invariants:
//! - A client without TLS is never asked for its token.
//! - If the instance process does not answer, the member is refused.
//!
//! Source: auth.c (`CheckPasswordAuth`, `recv_password_packet`), acl.c (`roles_is_member_of`) of PostgreSQL 15.

use std::ffi::{CStr, c_char, c_int};
use std::path::{Path, PathBuf};

use login_messages::{Request, TokenLogin};

use crate::binding::pg_sys::{self, InvalidOid};
use crate::binding::{self, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::session::client_socket::Port;
use crate::version::roles;

/// The role whose members log in with tokens.
pub const ROLE: &CStr = c"rds_iam";
/// `AUTH_REQ_PASSWORD`.
const CLEARTEXT_PASSWORD: u32 = 3;
/// This much of an oversized password is read, so that its client gets the error message instead of a reset connection.
const PASSWORD_BYTES_MAX: usize = 1 << 20;

unsafe extern "C-unwind" {
    fn sendAuthRequest(port: *mut Port, request: u32, data: *const c_char, data_bytes: c_int);
    fn pq_startmsgread();
    fn pq_getbytes(into: *mut u8, count: usize) -> c_int;
    fn pq_endmsgread();
}

/// Where the instance process answers requests about logins.
pub fn socket() -> PathBuf {
    let broker = Path::new(settings::broker_socket());
    broker.parent().unwrap_or(broker).with_file_name(login_messages::SOCKET)
}

/// Whether the client has to present a token.
///
/// # Safety
/// `port` must be this process's, and a transaction must have begun.
pub unsafe fn is_required(port: &Port) -> bool {
    // SAFETY: see above. PostgreSQL makes the same calls for a group in `pg_hba.conf`.
    let is_member = unsafe {
        let [group, role] = [ROLE.as_ptr(), port.user_name].map(|name| pg_sys::get_role_oid(name, true));
        if group == InvalidOid || role == InvalidOid {
            return false;
        }
        let is_member = roles::is_member(role, group);
        // PostgreSQL caches the memberships of the last role that it was asked about. The session must not inherit its own from here,
        // because they lack `pg_database_owner` until a database is selected.
        pg_sys::is_member_of_role_nosuper(group, role);
        is_member
    };
    is_member && ask(&Request::IsIamEnabled) != Some(false)
}

/// Obtains the client's token and has it verified. Returns one of PostgreSQL's `STATUS_` codes.
///
/// # Safety
/// `port` must be this process's, and its client must be waiting for an authentication request.
pub unsafe fn authenticate(port: *mut Port) -> c_int {
    // SAFETY: see above. PostgreSQL has set both names by now.
    let login = unsafe {
        let password = match (*port).ssl_in_use.then(|| request_password(port)) {
            Some(None) => return pg_sys::STATUS_EOF,
            password => password.flatten(),
        };
        let [user, client] = [(*port).user_name, (*port).remote_host].map(|name| CStr::from_ptr(name).to_bytes());
        TokenLogin::new(user, client, password.as_deref())
    };
    match ask(&Request::VerifyToken(login)) {
        Some(true) => pg_sys::STATUS_OK as c_int,
        _ => pg_sys::STATUS_ERROR,
    }
}

/// Returns `None` if the client disconnects or sends another message.
///
/// # Safety
/// As for [`authenticate`].
unsafe fn request_password(port: *mut Port) -> Option<Vec<u8>> {
    // SAFETY: see above. Each read fills a slice. A message that is left half read fails the login, which ends the process.
    unsafe {
        pg_guard_ffi_boundary(|| {
            sendAuthRequest(port, CLEARTEXT_PASSWORD, std::ptr::null(), 0);
            pq_startmsgread();
        });
        let read =
            |into: &mut [u8]| (pg_guard_ffi_boundary(|| pq_getbytes(into.as_mut_ptr(), into.len())) == 0).then_some(());
        let mut header = [0; 5];
        read(&mut header)?;
        let [b'p', length @ ..] = header else { return None };
        let password_bytes = (u32::from_be_bytes(length) as usize).checked_sub(length.len())?;
        let mut password = vec![0; password_bytes.min(PASSWORD_BYTES_MAX)];
        read(&mut password)?;
        pq_endmsgread();
        Some(password)
    }
}

fn ask(request: &Request) -> Option<bool> {
    let reply = login_messages::ask(&socket(), request);
    reply
        .inspect_err(|error| {
            binding::log!("borealis: could not ask the instance process about IAM authentication: {error}");
        })
        .ok()
}
