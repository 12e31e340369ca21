//! Withholds an algorithm of `ALTER TABLE` from the changes that it gets wrong. MySQL then takes the next one, or refuses a statement that
//! demands it.

use std::ffi::{c_char, c_int, c_void};
use std::sync::{LazyLock, OnceLock};

use innodb_library::symbols::function;

/// A handler's answers to the question how it alters a table.
const BY_COPY: c_int = 1;
const IN_PLACE_WITHOUT_WRITES: c_int = 3;
const INSTANTLY: c_int = 7;
/// The number of `ROW_FORMAT=REDUNDANT`.
const REDUNDANT: c_int = 4;

const ADDS_COLUMN: u64 = 1 << 7;
const RENAMES_COLUMN: u64 = 1 << 11;
/// InnoDB does this in place and online, but not instantly.
const CHANGES_INDEX_COMMENT: u64 = 1 << 39;

/// `Alter_inplace_info`.
#[repr(C)]
struct Change {
    options: *const c_void,
    before: [usize; 13],
    operations: u64,
    between: [usize; 2],
    /// The error shows it to a statement that demands a better algorithm.
    reason: *const c_char,
}

/// The beginning of `ha_innobase`.
#[repr(C)]
struct Handler {
    before: [usize; 89],
    /// A `row_prebuilt_t`, whose second word is the table.
    access: *const [*const c_void; 2],
}

static ROW_FORMAT: LazyLock<unsafe extern "C" fn(*mut c_void, *const c_void) -> c_int> =
    // SAFETY: the name of the symbol encodes its arguments.
    LazyLock::new(|| unsafe { function(c"_ZNK11ha_innobase17get_real_row_typeEPK14HA_CREATE_INFO") });
/// Whether a foreign key refers to a table. It is set only before 8.4.4.
static IS_REFERENCED: OnceLock<unsafe extern "C" fn(*const c_void) -> bool> = OnceLock::new();

pub(super) fn install(is_before_8_4_4: bool) {
    LazyLock::force(&ROW_FORMAT);
    if is_before_8_4_4 {
        let name = c"_Z39dict_table_is_referenced_by_foreign_keyPK12dict_table_t";
        // SAFETY: the name of the symbol encodes its arguments.
        IS_REFERENCED.get_or_init(|| unsafe { function(name) });
    }
}

/// How a table is altered. `ask` gives InnoDB's own answer.
///
/// # Safety
/// The pointers must be InnoDB's handler, and the description of the change that `ask` passes to it.
pub(crate) unsafe fn choose(handler: *mut c_void, change: *mut c_void, ask: impl Fn() -> c_int) -> c_int {
    let (change, mut chosen) = (change.cast::<Change>(), ask());
    // SAFETY: see above. In every release the description begins with the table's options.
    unsafe {
        if let Some(is_referenced) = IS_REFERENCED.get() {
            let (operations, table) = ((*change).operations, (*(*handler.cast::<Handler>()).access)[1]);
            // Foreign keys would keep the old name, and go unchecked until a restart (bug 115457).
            if chosen == INSTANTLY && operations & RENAMES_COLUMN != 0 && is_referenced(table) {
                (*change).operations |= CHANGES_INDEX_COMMENT;
                chosen = ask();
                (*change).operations = operations;
                (*change).reason = c"MySQL before 8.4.4 may stop checking the foreign keys to this table".as_ptr();
            }
            // This covers every new `AUTO_INCREMENT` column (bugs 36658450 and 37189985). A copy blocks writes just the same.
            if chosen == IN_PLACE_WITHOUT_WRITES && operations & ADDS_COLUMN != 0 {
                chosen = BY_COPY;
                (*change).reason = c"MySQL before 8.4.4 may corrupt an index while it adds this column".as_ptr();
            }
        }
        // MySQL may later write outside a row (bug 110771).
        match chosen == INSTANTLY && ROW_FORMAT(handler, (*change).options) == REDUNDANT {
            true => BY_COPY,
            false => chosen,
        }
    }
}
