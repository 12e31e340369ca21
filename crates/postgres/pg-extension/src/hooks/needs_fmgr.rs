//! `needs_fmgr_hook`: PostgreSQL looks up a function, and asks whether calls must go through the function manager.

use crate::binding::guarded;
use crate::binding::pg_sys::{self, Oid};
use crate::server::builtin_functions;
use crate::session::pooling;
use crate::sql::{event_triggers, master_extensions};

static mut PREVIOUS: pg_sys::needs_fmgr_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::needs_fmgr_hook;
        pg_sys::needs_fmgr_hook = Some(dispatch);
    }
}

/// This frame has no destructor, so an error of the previous hook passes over it as it was raised.
unsafe extern "C-unwind" fn dispatch(function: Oid) -> bool {
    // SAFETY: the argument is PostgreSQL's own, and `PREVIOUS` was set in `install`.
    let is_hooked = unsafe {
        let is_skipped = guarded(|| {
            pooling::note_function_use(function);
            event_triggers::mark_if_unsafe(function) || {
                master_extensions::check_function(function);
                false
            }
        });
        PREVIOUS.is_some_and(|previous| previous(function)) || is_skipped
    };
    is_hooked || builtin_functions::is_replaced(function)
}
