//! Knows which pages InnoDB may have changed without redo: those of new indexes and of large values, while it alters a table in place.
//!
//! InnoDB writes all such pages before that call returns. An image of any other page does no harm, because InnoDB writes a page only
//! after its log, and does not change it meanwhile.
//!
//! Invariant: IDs of indexes only grow, so an index is old if a page with its ID or a higher one was seen before the statement began.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use innodb_library::instance::locked;
use innodb_library::patches::Stock;
use innodb_page::Page;
use innodb_page::bytes::{HEADER_END, PAGE_TYPE, get};
use innodb_page::index::INDEX_PAGE_TYPE;

use crate::server_bugs::algorithms;

/// In the header of an index page.
const INDEX_ID: usize = HEADER_END + 28;
/// The IDs from this one on are not counted up.
const INDEX_IDS_END: u64 = 0xffff_ffff_0000_0000;
/// Unused pages, undo, and the pages that manage a tablespace's room. Those always have redo.
const LOGGED_PAGE_TYPES: std::ops::RangeInclusive<usize> = 0..=9;

type Pointer = *mut c_void;
/// A handler decides how it alters a table,
type Check = unsafe extern "C" fn(Pointer, Pointer, Pointer) -> c_int;
/// and does so.
type Alter = unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer, Pointer) -> bool;

/// The handlers of plain and of partitioned tables: the table of their methods, and those two.
const HANDLERS: [[&CStr; 3]; 2] = [
    [
        c"_ZTV11ha_innobase",
        c"_ZN11ha_innobase32check_if_supported_inplace_alterEP5TABLEP18Alter_inplace_info",
        c"_ZN11ha_innobase19inplace_alter_tableEP5TABLEP18Alter_inplace_infoPKN2dd5TableEPS5_",
    ],
    [
        c"_ZTV11ha_innopart",
        c"_ZN11ha_innopart32check_if_supported_inplace_alterEP5TABLEP18Alter_inplace_info",
        c"_ZN11ha_innopart19inplace_alter_tableEP5TABLEP18Alter_inplace_infoPKN2dd5TableEPS5_",
    ],
];

static CHECK: [Stock<Check>; 2] = [Stock::new(), Stock::new()];
static ALTER: [Stock<Alter>; 2] = [Stock::new(), Stock::new()];
/// The highest ID on any page so far.
static HIGHEST_SEEN: AtomicU64 = AtomicU64::new(0);
/// That ID at the beginning of each build that runs.
static BUILDS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

thread_local! {
    /// That ID before this thread's statement created its indexes.
    static HIGHEST_OLD: Cell<u64> = const { Cell::new(0) };
}

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    let ours: [(Check, Alter); 2] = [(check::<0>, alter::<0>), (check::<1>, alter::<1>)];
    for (index, ([table, check_name, alter_name], (check, alter))) in HANDLERS.into_iter().zip(ours).enumerate() {
        // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
        unsafe {
            CHECK[index].wrap_method(table, check_name, check)?;
            ALTER[index].wrap_method(table, alter_name, alter)?;
        }
    }
    Ok(())
}

unsafe extern "C" fn check<const HANDLER: usize>(handler: Pointer, table: Pointer, change: Pointer) -> c_int {
    HIGHEST_OLD.set(HIGHEST_SEEN.load(Ordering::Relaxed));
    // SAFETY: the arguments are MySQL's.
    unsafe { algorithms::choose(handler, change, || CHECK[HANDLER].get()(handler, table, change)) }
}

unsafe extern "C" fn alter<const HANDLER: usize>(
    handler: Pointer,
    table: Pointer,
    change: Pointer,
    old: Pointer,
    new: Pointer,
) -> bool {
    let highest = HIGHEST_OLD.take();
    locked(&BUILDS).push(highest);
    // SAFETY: the arguments are MySQL's.
    let has_failed = unsafe { ALTER[HANDLER].get()(handler, table, change, old, new) };
    let mut builds = locked(&BUILDS);
    let own = builds.iter().position(|other| *other == highest);
    builds.swap_remove(own.expect("it was added above"));
    has_failed
}

fn index_of(page: &Page) -> Option<u64> {
    let index = u64::from_be_bytes(*page[INDEX_ID..].first_chunk()?);
    (get(page, PAGE_TYPE) == Ok(INDEX_PAGE_TYPE) && index < INDEX_IDS_END).then_some(index)
}

/// InnoDB has read or written this page.
pub(crate) fn note_page(page: &Page) {
    HIGHEST_SEEN.fetch_max(index_of(page).unwrap_or(0), Ordering::Relaxed);
}

/// Whether the volume needs an image of a page that InnoDB writes.
pub(crate) fn may_be_unlogged(page: &Page) -> bool {
    let is_new = |highest_old: &u64| index_of(page).is_none_or(|index| *highest_old < index);
    !get(page, PAGE_TYPE).is_ok_and(|page_type| LOGGED_PAGE_TYPES.contains(&page_type))
        && locked(&BUILDS).iter().any(is_new)
}
