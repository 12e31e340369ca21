//! The subtransaction callback (`RegisterSubXactCallback`): a subtransaction begins or ends.
//!
//! PostgreSQL keeps a list of these callbacks, so there is no previous hook to call.

use std::ffi::c_void;

use crate::binding::guarded;
use crate::binding::pg_sys::{self, SubTransactionId, SubXactEvent};
use crate::server_bugs::rewrites;

/// Registers the callback. Runs in the postmaster, so that every process inherits it.
pub fn install() {
    // SAFETY: the callback lives as long as the library, which is never unloaded.
    unsafe { pg_sys::RegisterSubXactCallback(Some(dispatch), std::ptr::null_mut()) };
}

unsafe extern "C-unwind" fn dispatch(
    event: SubXactEvent::Type,
    _own: SubTransactionId,
    _parent: SubTransactionId,
    _argument: *mut c_void,
) {
    if event == SubXactEvent::SUBXACT_EVENT_ABORT_SUB {
        // SAFETY: PostgreSQL calls this frame, which has no destructor.
        unsafe { guarded(rewrites::note_rollback) }
    }
}
