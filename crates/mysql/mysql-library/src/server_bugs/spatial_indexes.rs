//! Updates a spatial index even if a geometry has moved by no more than a rounding error (MySQL's bug 36452528).
//!
//! MySQL compares the old and the new bounding rectangle with a tolerance, but later looks for the entry by its exact coordinates.
//! A read also has to compare exactly, or it would find the row through both entries.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::io;

use innodb_library::patches::Stock;

pub(super) const ARE_EQUAL_NAME: &CStr = c"_Z13mbr_equal_cmpPKN2dd24Spatial_reference_systemEP7rtr_mbrS4_";

type Pointer = *const c_void;
type Rectangle = [f64; 4];
type FindRow = unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer, Pointer, Pointer, FurtherArguments) -> c_int;

/// The arguments that follow the sixth are on the stack, like this structure.
#[repr(C)]
struct FurtherArguments([usize; 5]);

static CHANGES_INDEX: Stock<unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer, Pointer, usize) -> bool> =
    Stock::new();
static FIND_ROW: Stock<FindRow> = Stock::new();
static ARE_EQUAL: Stock<unsafe extern "C" fn(Pointer, *const Rectangle, *const Rectangle) -> bool> = Stock::new();

thread_local! {
    /// Searches keep the tolerance, so that they agree with `MBREquals`.
    static IS_EXACT: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        CHANGES_INDEX.wrap(
            c"_Z37row_upd_changes_ord_field_binary_funcP12dict_index_tPK5upd_tPK8dtuple_tPK9row_ext_tPbm",
            changes_index,
        )?;
        FIND_ROW.wrap(c"_ZN31Row_sel_get_clust_rec_for_mysqlclEP14row_prebuilt_tP12dict_index_tPKhP9que_thr_tPS5_PPmPP16mem_block_info_tPPK8dtuple_tP5mtr_tPN3lob11undo_vers_tE", find_row)?;
        ARE_EQUAL.wrap(ARE_EQUAL_NAME, are_equal)
    }
}

/// Whether an update, or its rollback or purge, concerns an index.
unsafe extern "C" fn changes_index(
    index: Pointer,
    update: Pointer,
    row: Pointer,
    prefixes: Pointer,
    changes_single_value: Pointer,
    flags: usize,
) -> bool {
    // SAFETY: the arguments are InnoDB's.
    exactly(|| unsafe { CHANGES_INDEX.get()(index, update, row, prefixes, changes_single_value, flags) })
}

/// Finds the version of a row that a read sees, and checks that the entry of an index belongs to it.
unsafe extern "C" fn find_row(
    cache: Pointer,
    access: Pointer,
    index: Pointer,
    entry: Pointer,
    query: Pointer,
    row: Pointer,
    further: FurtherArguments,
) -> c_int {
    // SAFETY: the arguments are InnoDB's.
    exactly(|| unsafe { FIND_ROW.get()(cache, access, index, entry, query, row, further) })
}

fn exactly<R>(body: impl FnOnce() -> R) -> R {
    let before = IS_EXACT.replace(true);
    let result = body();
    IS_EXACT.set(before);
    result
}

unsafe extern "C" fn are_equal(reference_system: Pointer, one: *const Rectangle, other: *const Rectangle) -> bool {
    // SAFETY: the arguments are InnoDB's.
    unsafe {
        match IS_EXACT.get() {
            true => one.read_unaligned() == other.read_unaligned(),
            false => ARE_EQUAL.get()(reference_system, one, other),
        }
    }
}
