//! `openssl_tls_init_hook`: the postmaster creates its TLS context, at its start and at each reload.

use crate::session::encryption::{self, Opaque};

/// `openssl_tls_init_hook_typ` (libpq-be.h).
type Hook = Option<unsafe extern "C-unwind" fn(Opaque, bool)>;

unsafe extern "C" {
    static mut openssl_tls_init_hook: Hook;
}

static mut PREVIOUS: Hook = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = openssl_tls_init_hook;
        openssl_tls_init_hook = Some(dispatch);
    }
}

/// This frame has no destructor, so an error of the previous hook passes over it as it was raised.
unsafe extern "C-unwind" fn dispatch(context: Opaque, is_server_start: bool) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        if let Some(previous) = PREVIOUS {
            previous(context, is_server_start);
        }
        encryption::observe(context);
    }
}
