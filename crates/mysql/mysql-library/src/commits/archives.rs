//! Makes the ARCHIVE engine write the rows of each statement, which it would keep in its compressor until somebody reads the table.

use std::cell::RefCell;
use std::ffi::{c_int, c_uint};
use std::sync::LazyLock;

use innodb_library::symbols::try_function;

use crate::tables::{self, Handler};

/// `ha_archive::info` flushes the compressor before it reports anything. A build may lack the engine.
// SAFETY: the name of the symbol encodes its arguments.
static REPORT: LazyLock<Option<unsafe extern "C" fn(Handler, c_uint) -> c_int>> =
    LazyLock::new(|| unsafe { try_function(c"_ZN10ha_archive4infoEj").ok() });

thread_local! {
    /// The archives that this thread has locked for writing.
    static LOCKED: RefCell<Vec<Handler>> = const { RefCell::new(Vec::new()) };
}

/// # Safety
/// This thread must be about to lock or unlock the handler.
pub(super) unsafe fn note_lock(handler: Handler, mode: c_int) {
    // SAFETY: see above.
    if !unsafe { tables::is_archive(handler) } {
        return;
    }
    flush_locked();
    LOCKED.with_borrow_mut(|locked| {
        locked.retain(|other| *other != handler);
        locked.extend((mode == libc::F_WRLCK).then_some(handler));
    });
}

/// After `LOCK TABLES`, a statement ends without unlocking its tables.
pub(super) fn flush_locked() {
    for handler in LOCKED.with_borrow(Vec::clone) {
        // SAFETY: a handler stays open while it is locked.
        REPORT.inspect(|report| _ = unsafe { report(handler, 0) });
    }
}
