//! `emit_log_hook`: PostgreSQL is about to write a message to its log.

use crate::aws::log_redaction;
use crate::binding::pg_sys;
use crate::session::{audit, builtin_hba, handover};

static mut PREVIOUS: pg_sys::emit_log_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::emit_log_hook;
        pg_sys::emit_log_hook = Some(dispatch);
    }
}

/// The handlers do not panic, and nothing here has a destructor, so this frame needs no guard against errors.
unsafe extern "C-unwind" fn dispatch(message: *mut pg_sys::ErrorData) {
    // SAFETY: PostgreSQL passes the message that it is reporting, and `PREVIOUS` was set in `install`.
    unsafe {
        if !log_redaction::is_redacted(&*message) {
            if !builtin_hba::is_shipper() {
                audit::report_if_statement(&*message);
                if !handover::is_returning() {
                    audit::report_if_refusal(&*message);
                }
            }
            if log_redaction::log_instead(message) {
                return;
            }
        }
        if let Some(previous) = PREVIOUS {
            previous(message);
        }
    }
}
