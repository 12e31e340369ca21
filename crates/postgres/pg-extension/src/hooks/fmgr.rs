//! `fmgr_hook`: a function begins or ends, for which `needs_fmgr_hook` has answered yes or that is a security definer.

use crate::binding::guarded;
use crate::binding::pg_sys::{self, Datum, FmgrHookEventType, FmgrInfo};
use crate::sql::event_triggers;

static mut PREVIOUS: pg_sys::fmgr_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::fmgr_hook;
        pg_sys::fmgr_hook = Some(dispatch);
    }
}

/// This frame has no destructor, so an error of the previous hook passes over it as it was raised.
unsafe extern "C-unwind" fn dispatch(event: FmgrHookEventType::Type, function: *mut FmgrInfo, private: *mut Datum) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        if event == FmgrHookEventType::FHET_START {
            guarded(|| event_triggers::skip_if_marked(&mut *function));
        }
        if let Some(previous) = PREVIOUS {
            previous(event, function, private);
        }
    }
}
