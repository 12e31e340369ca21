//! Keeps InnoDB from skipping a row when it rebuilds a table or builds an index (MySQL's bug 115608).
//!
//! The scan remembers the row before its position, releases its page, and later resumes behind that row. If the row has been purged
//! meanwhile, MySQL advances by two rows. The replacement always advances by one.

use std::ffi::{c_char, c_int, c_void};
use std::io;
use std::sync::LazyLock;

use innodb_library::patches::replace_function;
use innodb_library::symbols::function;
use innodb_page::index::format_of;
use innodb_page::{PAGE_BYTES, Page};

/// `MTR_LOG_NO_REDO`.
const NO_REDO: c_int = 2;
/// `BTR_SEARCH_LEAF`.
const SHARED_LATCH: usize = 1;

type MiniTransaction = *mut c_void;

/// The beginning of `PCursor`.
#[repr(C)]
struct Scan {
    transaction: MiniTransaction,
    cursor: *mut Cursor,
}

/// The beginning of `btr_pcur_t`.
#[repr(C)]
struct Cursor {
    indexes: [usize; 2],
    row: *const u8,
}

/// A source file and a line, for InnoDB's reports about latches.
#[repr(C)]
struct Location(*const c_char, usize);

struct Functions {
    start: unsafe extern "C" fn(MiniTransaction, bool),
    set_log_mode: unsafe extern "C" fn(MiniTransaction, c_int) -> c_int,
    /// Latches the page, and moves to the remembered row, or else to the position before it.
    restore: unsafe extern "C" fn(*mut Cursor, usize, MiniTransaction, Location) -> bool,
}

// SAFETY: the names of the symbols encode their arguments.
static INNODB: LazyLock<Functions> = LazyLock::new(|| unsafe {
    Functions {
        start: function(c"_ZN5mtr_t5startEb"),
        set_log_mode: function(c"_ZN5mtr_t12set_log_modeE9mtr_log_t"),
        restore: function(c"_ZN10btr_pcur_t16restore_positionEmP5mtr_tN2ut8LocationE"),
    }
});

pub(super) fn install() -> io::Result<()> {
    LazyLock::force(&INNODB);
    // SAFETY: the process has one thread, and the method has no argument but its object.
    unsafe { replace_function(c"_ZN7PCursor6resumeEv", resume as _) }
}

/// If this reaches the end of the page, the caller continues on the next one.
unsafe extern "C" fn resume(scan: &Scan) {
    // SAFETY: the scan has remembered a position. Pages are aligned to their size, and this one is latched once it is restored.
    unsafe {
        (INNODB.start)(scan.transaction, true);
        (INNODB.set_log_mode)(scan.transaction, NO_REDO);
        let location = Location(c"rebuilds.rs".as_ptr(), line!() as usize);
        (INNODB.restore)(scan.cursor, SHARED_LATCH, scan.transaction, location);
        let row = &mut (*scan.cursor).row;
        let offset = row.addr() % PAGE_BYTES;
        let page = &*row.sub(offset).cast::<Page>();
        let next = format_of(page).and_then(|format| format.next(page, offset));
        // Nothing follows the supremum.
        if let next @ 1.. = next.expect("InnoDB's cursor is on a row") {
            *row = page.as_ptr().add(next);
        }
    }
}
