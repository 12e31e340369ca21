//! Finds the pages that a B-tree scan will read, and prefetches them.
//!
//! A descent does not follow concurrent splits, so it may name a wrong leaf. That only wastes a read.

use std::ptr::null_mut;

use crate::binding::pg_sys::{self, BTScanInsert, Buffer, Datum, ForkNumber, Relation, ScanKeyData};
use crate::prefetch::btree_page::BtreePage;
use crate::storage::{broker_client, recent_misses};
use crate::version::indexes;

/// Searching for one key costs about as much as scanning this many entries.
const WORK_PER_KEY: u32 = 16;
/// The scan's own prefetching takes over after so many rows of one key.
const ROWS_PER_KEY_MAX: usize = 8;
const EQUAL: u16 = pg_sys::BTEqualStrategyNumber as u16;
/// A scan key with one of these does not compare with one value.
const SPECIAL_KEY: u32 = pg_sys::SK_ISNULL | pg_sys::SK_ROW_HEADER | pg_sys::SK_SEARCHNULL | pg_sys::SK_SEARCHNOTNULL;

/// The table of an index scan, and which of its pages the scan reads.
#[derive(Clone, Copy)]
pub struct Heap {
    /// Null for a bitmap scan, which prefetches its table by itself.
    pub relation: Relation,
    /// All-visible pages are not read.
    pub is_index_only: bool,
}

impl Heap {
    /// # Safety
    /// The relation must be open or null, and no buffer may be locked.
    pub unsafe fn prefetch(self, mut blocks: Vec<u32>) {
        // SAFETY: see above. An error releases the pin.
        unsafe {
            if self.is_index_only {
                let mut map: Buffer = 0;
                let status = |block, map: &mut Buffer| pg_sys::visibilitymap_get_status(self.relation, block, map);
                blocks.retain(|block| u32::from(status(*block, &mut map)) & pg_sys::VISIBILITYMAP_ALL_VISIBLE == 0);
                if map != 0 {
                    pg_sys::ReleaseBuffer(map);
                }
            }
            if !self.relation.is_null() {
                prefetch(self.relation, &blocks);
            }
        }
    }
}

/// Whether the index is a B-tree of a user's table in the volume.
///
/// # Safety
/// The index must be open.
pub unsafe fn is_eligible(index: Relation) -> bool {
    // SAFETY: see above.
    let (oid, class) = unsafe { ((*index).rd_id, &*(*index).rd_rel) };
    pg_sys::FirstNormalObjectId <= oid.to_u32()
        && class.relam == pg_sys::BTREE_AM_OID
        && class.relpersistence as u8 == pg_sys::RELPERSISTENCE_PERMANENT
}

/// The positions of the keys that give the index's leading columns one value each, or an array of values.
pub fn equality_prefix(keys: &[ScanKeyData]) -> Vec<usize> {
    let is_equality = |key: &ScanKeyData| key.sk_strategy == EQUAL && key.sk_flags.cast_unsigned() & SPECIAL_KEY == 0;
    let of_column = |column| keys.iter().position(|key| key.sk_attno == column && is_equality(key));
    (1..).map_while(of_column).collect()
}

/// Prefetches the leaves that have these values, and then their rows. `values` has one datum for each of `keys`, search after search.
///
/// # Safety
/// `keys` must be an [`equality_prefix`] of the open index, and the values must have their types. No buffer may be locked.
pub unsafe fn prefetch_matches(index: Relation, heap: Heap, keys: &[ScanKeyData], values: &[Datum]) {
    recent_misses::age(WORK_PER_KEY * (values.len() / keys.len()) as u32);
    // SAFETY: see above. The search key has room for all columns.
    in_own_memory(|| unsafe {
        let search = search_key(index, keys);
        let aim_at = |values: &[Datum]| {
            for (key, value) in (*search).scankeys.iter_mut().zip(values) {
                key.sk_argument = *value;
            }
        };
        let (mut leaves, mut searches, mut blocks) = (Vec::new(), Vec::new(), Vec::new());
        for values in values.chunks_exact(keys.len()) {
            aim_at(values);
            if let Some(leaf) = with_parent(index, search, |parent, offset| parent.downlink(offset)) {
                leaves.push(leaf);
                searches.push(values);
            }
        }
        prefetch(index, &leaves);
        for (leaf, values) in leaves.into_iter().zip(searches).filter(|_| !heap.relation.is_null()) {
            aim_at(values);
            with_page(index, pg_sys::_bt_getbuf(index, leaf, pg_sys::BT_READ as i32), |page| {
                let entries = (first_not_below(index, search, page)..page.entries().end).filter(|_| page.level() == 0);
                let matches = entries.take_while(|offset| compare(index, search, page, *offset) == 0);
                blocks.extend(
                    matches
                        .flat_map(|offset| page.heap_blocks(offset))
                        .take(ROWS_PER_KEY_MAX),
                );
                Some(())
            });
        }
        heap.prefetch(blocks);
    });
}

/// Prefetches the leaves at these distances from `leaf`, as far as they have the same parent. Returns how many those are.
///
/// # Safety
/// A scan of the open index must have just read the leaf. No buffer may be locked.
pub unsafe fn prefetch_siblings(index: Relation, leaf: u32, distances: impl Iterator<Item = isize>) -> usize {
    // SAFETY: see above. The key refers to the copy of the tuple, which is aligned, and lives as long.
    in_own_memory(|| unsafe {
        let first_tuple = with_page(index, pg_sys::_bt_getbuf(index, leaf, pg_sys::BT_READ as i32), |page| {
            let tuple = page.tuple(page.entries().start).filter(|_| page.level() == 0)?;
            let copy = pg_sys::palloc(tuple.len()).cast::<u8>();
            copy.copy_from_nonoverlapping(tuple.as_ptr(), tuple.len());
            Some(copy)
        });
        let siblings = first_tuple.and_then(|tuple| {
            with_parent(index, pg_sys::_bt_mkscankey(index, tuple.cast()), |parent, offset| {
                let sibling = |distance| parent.downlink(offset.checked_add_signed(i16::try_from(distance).ok()?)?);
                Some(Vec::from_iter(distances.map_while(sibling)))
            })
        });
        let siblings = siblings.unwrap_or_default();
        prefetch(index, &siblings);
        siblings.len()
    })
}

unsafe fn prefetch(relation: Relation, blocks: &[u32]) {
    for same in blocks.chunk_by(PartialEq::eq) {
        // SAFETY: the caller's relation is open. A block behind its end is ignored.
        unsafe { pg_sys::PrefetchBuffer(relation, ForkNumber::MAIN_FORKNUM, same[0]) };
    }
    broker_client::send_announced();
}

/// Comparison functions may leak memory. After an error, the context goes with its parent.
fn in_own_memory<T>(body: impl FnOnce() -> T) -> T {
    // SAFETY: the name lives forever, and nothing of the context is used afterwards.
    unsafe {
        let (parent, bytes) = (pg_sys::CurrentMemoryContext, pg_sys::ALLOCSET_DEFAULT_INITSIZE as usize);
        let context = pg_sys::AllocSetContextCreateInternal(parent, c"borealis prefetch".as_ptr(), 0, bytes, bytes);
        pg_sys::MemoryContextSwitchTo(context);
        let result = body();
        pg_sys::MemoryContextSwitchTo(parent);
        pg_sys::MemoryContextDelete(context);
        result
    }
}

/// An insertion scan key without values, as `_bt_first` builds it.
unsafe fn search_key(index: Relation, keys: &[ScanKeyData]) -> BTScanInsert {
    // SAFETY: the index has at least as many key columns. The scan needs the same comparison functions, so they exist.
    unsafe {
        let search = pg_sys::_bt_mkscankey(index, null_mut());
        ((*search).keysz, (*search).anynullkeys) = (keys.len() as i32, false);
        for (column, (own, key)) in (*search).scankeys.iter_mut().zip(keys).enumerate() {
            let (family, stored) = (*(*index).rd_opfamily.add(column), *(*index).rd_opcintype.add(column));
            own.sk_flags &= !pg_sys::SK_ISNULL.cast_signed();
            own.sk_collation = key.sk_collation;
            if ![stored, pg_sys::InvalidOid].contains(&key.sk_subtype) {
                let function = pg_sys::get_opfamily_proc(family, stored, key.sk_subtype, pg_sys::BTORDER_PROC as i16);
                pg_sys::fmgr_info(function, &raw mut own.sk_func);
            }
        }
        search
    }
}

/// Descends to the level above the leaves, and shows that page with the offset of the key's downlink.
unsafe fn with_parent<T>(
    index: Relation,
    search: BTScanInsert,
    body: impl FnOnce(BtreePage<'_>, u16) -> Option<T>,
) -> Option<T> {
    let (mut body, mut result, mut level_above) = (Some(body), None, u32::MAX);
    // SAFETY: the statement's snapshot keeps a deleted child from being reused, as it does for the scan itself.
    unsafe {
        let mut buffer = Some(indexes::root(index)).filter(|buffer| *buffer != 0)?;
        while let Some(child) = with_page(index, buffer, |page| {
            if !(1..level_above).contains(&page.level()) {
                return None;
            }
            level_above = page.level();
            let offset = first_not_below(index, search, page) - 1;
            if 1 < page.level() {
                return page.downlink(offset);
            }
            result = body.take()?(page, offset);
            None
        }) {
            buffer = pg_sys::_bt_getbuf(index, child, pg_sys::BT_READ as i32);
        }
    }
    result
}

/// Shows the page of a locked buffer, and releases it. After an error the transaction's abort does that.
unsafe fn with_page<T>(index: Relation, buffer: Buffer, body: impl FnOnce(BtreePage<'_>) -> Option<T>) -> Option<T> {
    // SAFETY: the caller has pinned and locked the buffer. Others change only hints meanwhile.
    unsafe {
        let result = BtreePage::new(&*pg_sys::BufferGetPage(buffer).cast()).and_then(body);
        pg_sys::_bt_relbuf(index, buffer);
        result
    }
}

/// The first entry that is not less than the key, or the end (`_bt_binsrch`).
unsafe fn first_not_below(index: Relation, search: BTScanInsert, page: BtreePage<'_>) -> u16 {
    let mut rest = page.entries();
    while !rest.is_empty() {
        let middle = rest.start.midpoint(rest.end);
        // SAFETY: the page is locked, and has this entry.
        match 0 < unsafe { compare(index, search, page, middle) } {
            true => rest.start = middle + 1,
            false => rest.end = middle,
        }
    }
    rest.start
}

unsafe fn compare(index: Relation, search: BTScanInsert, page: BtreePage<'_>, offset: u16) -> i32 {
    // SAFETY: the caller's page is locked, and has this entry. The function only reads it.
    unsafe { pg_sys::_bt_compare(index, search, page.as_ptr().cast_mut().cast(), offset) }
}
