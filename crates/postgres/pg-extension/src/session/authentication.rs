//! Chooses how a client is authenticated, in a new backend and in a pooled one.
//!
//! For a client that needs an IAM token, the matching line of `pg_hba.conf` reads `trust` during one login of one process. PostgreSQL then
//! checks only the client's certificate, and the token is verified in the authentication hook, before the client is told anything.
//!
//! Invariant: once [`begin`] has required a token, [`conclude`] lets a login succeed only if that token is accepted.
//!
//! Source: auth.c (`ClientAuthentication`, `auth_failed`), hba.h of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::{CStr, c_int};

use crate::binding::pg_sys::{self, HbaLine, UserAuth};
use crate::binding::{self, PgSqlErrorCode, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::session::client_socket::{AuthenticationHook, Port};
use crate::session::{audit, client_address, iam};
use crate::version::login;

/// The methods that apply to every client.
const MANDATORY_METHODS: [UserAuth::Type; 3] = [UserAuth::uaReject, UserAuth::uaImplicitReject, UserAuth::uaCert];
const STATUS_OK: c_int = pg_sys::STATUS_OK as c_int;

/// A line whose method a token replaces.
#[derive(Clone, Copy)]
struct Replacement {
    line: *mut HbaLine,
    configured: UserAuth::Type,
}

thread_local! {
    static REPLACEMENT: Cell<Option<Replacement>> = const { Cell::new(None) };
}

/// The line of `pg_hba.conf` for a client. PostgreSQL always names one, if only an implicit `reject`.
///
/// # Safety
/// `port` must be this process's, a transaction must have begun, and the process must still have the lines.
pub unsafe fn matching_line(port: *mut Port) -> *mut HbaLine {
    // SAFETY: see above.
    unsafe {
        pg_sys::hba_getauthmethod(port);
        (*port).hba
    }
}

/// Runs just before `ClientAuthentication`.
///
/// # Safety
/// As for [`matching_line`]. The authentication hook must call [`conclude`].
pub unsafe fn begin(port: *mut Port) {
    // SAFETY: see above. The lines are this process's own copies.
    unsafe {
        if let Some(message) = refusal(&*port) {
            binding::ereport!(
                FATAL,
                PgSqlErrorCode::ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION,
                message
            );
        }
        if iam::is_required(&*port) {
            let line = matching_line(port);
            let configured = (*line).auth_method;
            REPLACEMENT.set(Some(Replacement { line, configured }));
            if !MANDATORY_METHODS.contains(&configured) {
                (*line).auth_method = UserAuth::uaTrust;
            }
        }
    }
}

/// Verifies a required token if PostgreSQL's own checks have passed, and reports the outcome to the hook of another library. If the
/// token is refused, the process ends as after a wrong password.
///
/// # Safety
/// `port` and `status` must be the arguments of the authentication hook.
pub unsafe fn conclude(port: *mut Port, status: c_int, other_hook: AuthenticationHook) {
    // SAFETY: see above. A line lives at least until the end of the login.
    unsafe {
        let method = (*(*port).hba).auth_method;
        audit::note_configured_method(method);
        login::note_method(method);
        let mut outcome = status;
        if let Some(replacement) = REPLACEMENT.take() {
            (*replacement.line).auth_method = replacement.configured;
            if status == STATUS_OK {
                audit::note_method("iam");
                outcome = iam::authenticate(port);
                // A null `SYSTEM_USER` would say that the client is unauthenticated. PAM stands for an external verifier.
                if outcome == STATUS_OK && login::identity().is_none() {
                    login::set_identity(Some((UserAuth::uaPAM, CStr::from_ptr((*port).user_name))));
                }
            }
        }
        if let Some(hook) = other_hook {
            pg_guard_ffi_boundary(|| hook(port, outcome));
        }
        if outcome != status {
            fail(CStr::from_ptr((*port).user_name), outcome);
        }
    }
}

/// Why `rds.force_ssl` or a DB proxy refuses a client before it is asked for a password, if either does.
///
/// # Safety
/// `port` must be this process's, and must have its user name.
unsafe fn refusal(port: &Port) -> Option<String> {
    let is_plaintext = !port.ssl_in_use && c_int::from(port.raddr.addr.ss_family) != libc::AF_UNIX;
    // SAFETY: see above.
    let user = unsafe { CStr::from_ptr(port.user_name) };
    match client_address::rules() {
        _ if is_plaintext && settings::forces_ssl() => {
            Some("rds.force_ssl is on, so connections require TLS".to_owned())
        }
        Some(rules) if is_plaintext && rules.requires_tls => Some("this DB proxy requires TLS".to_owned()),
        Some(rules) if !rules.admits(user.to_bytes()) => Some(format!(
            "this DB proxy has no secret for the role \"{}\"",
            user.to_string_lossy()
        )),
        _ => None,
    }
}

fn fail(user: &CStr, outcome: c_int) -> ! {
    // This is not logged, because psql disconnects whenever it has to prompt for a password.
    if outcome == pg_sys::STATUS_EOF {
        // SAFETY: a backend may exit at any time.
        unsafe { pg_sys::proc_exit(0) };
    }
    let message = format!("password authentication failed for user \"{}\"", user.to_string_lossy());
    binding::ereport!(FATAL, PgSqlErrorCode::ERRCODE_INVALID_PASSWORD, message);
}
