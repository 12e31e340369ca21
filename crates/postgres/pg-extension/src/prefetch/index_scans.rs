//! Wraps the B-tree's scan functions, and prefetches what follows a scan's position: heap pages, leaves, and the keys of an `IN` list.
//!
//! The state of a scan only steers its prefetching, so it may be lost or left over from another scan at the same address.

use std::cell::Cell;
use std::ffi::c_int;
use std::sync::OnceLock;

use crate::binding::guarded;
use crate::binding::pg_sys::{
    self, BTScanOpaqueData, BTScanPosItem, Datum, FunctionCallInfo, IndexScanDesc, ItemPointerData, ScanDirection,
    ScanKeyData, TIDBitmap,
};
use crate::configuration::settings;
use crate::prefetch::btree::{self, Heap};
use crate::prefetch::pace::Pace;
use crate::server::builtin_functions::{self, Function};
use crate::server::process_local::ProcessLocal;
use crate::storage::recent_misses;

/// The scans of one process that prefetch at the same time.
const SCANS_MAX: usize = 8;
const FORWARD: ScanDirection::Type = ScanDirection::ForwardScanDirection;

static STOCK_HANDLER: OnceLock<Function> = OnceLock::new();
/// The most recently used one comes first.
static SCANS: ProcessLocal<[Cell<Progress>; SCANS_MAX]> =
    ProcessLocal([const { Cell::new(Progress::NONE) }; SCANS_MAX]);

// Declared without the binding's error guard. The frames that call them have no destructors.
unsafe extern "C-unwind" {
    fn btgettuple(scan: IndexScanDesc, direction: ScanDirection::Type) -> bool;
    fn tbm_add_tuples(bitmap: *mut TIDBitmap, tids: *const ItemPointerData, count: c_int, needs_recheck: bool);
}

/// What has been prefetched for one scan. Entries, leaves and keys are counted in the scan's direction.
#[derive(Clone, Copy)]
struct Progress {
    scan: IndexScanDesc,
    pace: Pace,
    leaf: u32,
    leaves_count: usize,
    /// The entries of this leaf whose heap pages are prefetched. The next batch is due when the scan reaches the last one's start.
    entries_count: usize,
    batch_start: usize,
    /// The prefetched leaves behind this one, and whether they were last refilled from this one.
    siblings_count: usize,
    has_refilled_siblings: bool,
    keys_count: usize,
}

impl Progress {
    const NONE: Progress = Progress {
        scan: std::ptr::null_mut(),
        pace: Pace::START,
        leaf: pg_sys::InvalidBlockNumber,
        leaves_count: 0,
        entries_count: 0,
        batch_start: 0,
        siblings_count: 0,
        has_refilled_siblings: false,
        keys_count: 0,
    };
}

/// Replaces the B-tree's handler, so that every index gets the wrappers. Runs in the postmaster.
pub fn install() {
    let [stock] = builtin_functions::replace([(c"bthandler", handler as Function)]);
    STOCK_HANDLER.get_or_init(|| stock.expect("a built-in function has an address"));
}

/// The entries of a scan so far have given `returned` rows, of at most `wanted`.
pub fn note_demand(scan: IndexScanDesc, returned: u64, wanted: u64) {
    if let Some(slot) = SCANS.iter().find(|slot| slot.get().scan == scan) {
        let mut progress = slot.get();
        progress.pace.note_demand(returned, wanted);
        slot.set(progress);
    }
}

unsafe extern "C-unwind" fn handler(call: FunctionCallInfo) -> Datum {
    // SAFETY: `install` has run. Up to PostgreSQL 18 the stock handler allocates the table for each call.
    unsafe {
        let datum = STOCK_HANDLER.get().unwrap_unchecked()(call);
        let functions = datum.cast_mut_ptr::<pg_sys::IndexAmRoutine>();
        (*functions).amgettuple = Some(next_entry);
        (*functions).amgetbitmap = Some(fill_bitmap);
        datum
    }
}

unsafe extern "C-unwind" fn next_entry(scan: IndexScanDesc, direction: ScanDirection::Type) -> bool {
    // SAFETY: PostgreSQL passes a B-tree scan, which holds no lock between calls. This frame has no destructor.
    unsafe {
        let is_first = (*state(scan)).currPos.currPage == pg_sys::InvalidBlockNumber;
        let is_found = btgettuple(scan, direction);
        if is_found && recent_misses::any() {
            guarded(|| advance(scan, direction == FORWARD, is_first, 1));
        }
        is_found
    }
}

/// As `btgetbitmap`, which has no place to prefetch from: it positions the scan on a leaf, and takes all its matching entries.
unsafe extern "C-unwind" fn fill_bitmap(scan: IndexScanDesc, bitmap: *mut TIDBitmap) -> i64 {
    let mut total = 0;
    // SAFETY: as in `next_entry`. A forward scan continues behind `itemIndex`.
    unsafe {
        while btgettuple(scan, FORWARD) {
            let position = &raw mut (*state(scan)).currPos;
            let (first, last) = ((*position).itemIndex, (*position).lastItem);
            for index in first..=last {
                tbm_add_tuples(bitmap, &raw const (*position).items[index as usize].heapTid, 1, false);
            }
            (*position).itemIndex = last;
            if recent_misses::any() {
                guarded(|| advance(scan, true, total == 0, (last - first + 1) as u32));
            }
            total += i64::from(last - first + 1);
        }
    }
    total
}

unsafe fn state(scan: IndexScanDesc) -> *mut BTScanOpaqueData {
    // SAFETY: the caller's scan is one of a B-tree.
    unsafe { (*scan).opaque.cast() }
}

/// The scan has returned so many entries, and stands on the last of them.
unsafe fn advance(scan: IndexScanDesc, is_forward: bool, is_first: bool, entries_count: u32) {
    // SAFETY: the caller's scan is positioned.
    if !unsafe { btree::is_eligible((*scan).indexRelation) } {
        return;
    }
    // The state is copied, because a comparison function may start other scans.
    let known = SCANS
        .iter()
        .map(Cell::get)
        .find(|known| known.scan == scan && !is_first);
    let mut progress = known.unwrap_or(Progress { scan, ..Progress::NONE });
    progress.pace.advance(entries_count.into());
    let batch_pages = usize::from(settings::readahead_blocks());
    if 1 < batch_pages {
        // SAFETY: as above.
        unsafe { progress.prefetch(is_forward, batch_pages) };
    }
    for slot in SCANS.iter() {
        progress = slot.replace(progress);
        if progress.scan == scan {
            break;
        }
    }
    recent_misses::age(entries_count);
    if !recent_misses::any() {
        SCANS.iter().for_each(|slot| slot.set(Progress::NONE));
    }
}

impl Progress {
    unsafe fn prefetch(&mut self, is_forward: bool, batch_pages: usize) {
        // SAFETY: the scan is positioned, and does not move during this call.
        let (scan, state) = unsafe { (&*self.scan, &*state(self.scan)) };
        let position = &state.currPos;
        if self.leaf != position.currPage {
            (self.leaf, self.leaves_count) = (position.currPage, self.leaves_count + 1);
            (self.entries_count, self.batch_start) = (0, 0);
            (self.siblings_count, self.has_refilled_siblings) = (self.siblings_count.saturating_sub(1), false);
        }
        let heap = Heap {
            relation: scan.heapRelation,
            is_index_only: scan.xs_want_itup && !scan.heapRelation.is_null(),
        };
        // A bitmap scan always reads to its end.
        let distance = if heap.relation.is_null() {
            i32::MAX as usize
        } else {
            self.pace.distance()
        };
        if distance == 0 {
            return;
        }
        let entries = &position.items[position.firstItem as usize..=position.lastItem as usize];
        let (current, has_more) = match is_forward {
            true => ((position.itemIndex - position.firstItem) as usize, position.moreRight),
            false => ((position.lastItem - position.itemIndex) as usize, position.moreLeft),
        };
        // SAFETY: the scan holds no lock, and has its relations open.
        unsafe {
            if !heap.relation.is_null() && self.batch_start <= current && self.entries_count < entries.len() {
                let block = |at: usize| heap_block(&entries[if is_forward { at } else { entries.len() - 1 - at }]);
                let wanted = self.pace.wanted(current..entries.len(), block);
                heap.prefetch(self.next_batch(wanted, block, batch_pages));
            }
            if state.numArrayKeys != 0 {
                self.prefetch_keys(heap, is_forward, distance.min(batch_pages));
            } else if has_more && entries.len() <= current + distance {
                self.prefetch_siblings(is_forward, batch_pages);
            }
        }
    }

    /// The heap blocks of those wanted entries that come next.
    fn next_batch(
        &mut self,
        wanted: std::ops::Range<usize>,
        block: impl Fn(usize) -> u32,
        pages_max: usize,
    ) -> Vec<u32> {
        let (start, mut blocks) = (wanted.start.max(self.entries_count), Vec::new());
        for at in start..wanted.end {
            if blocks.last() != Some(&block(at)) {
                if blocks.len() == pages_max {
                    break;
                }
                blocks.push(block(at));
            }
            (self.batch_start, self.entries_count) = (start, at + 1);
        }
        blocks
    }

    /// The number of leaves ahead doubles with that of the leaves behind.
    unsafe fn prefetch_siblings(&mut self, is_forward: bool, batch_pages: usize) {
        let wanted_count = (2 * self.leaves_count - 1).min(2 * batch_pages);
        if std::mem::replace(&mut self.has_refilled_siblings, true) || wanted_count < 2 * self.siblings_count {
            return;
        }
        let distances = (self.siblings_count + 1..=wanted_count).map(|distance| distance as isize);
        let distances = distances.map(|distance| if is_forward { distance } else { -distance });
        // SAFETY: the scan has just read this leaf, and holds no lock.
        self.siblings_count += unsafe { btree::prefetch_siblings((*self.scan).indexRelation, self.leaf, distances) };
    }

    /// Prefetches for the next elements of the scan's array, if that is its only one and follows equalities.
    unsafe fn prefetch_keys(&mut self, heap: Heap, is_forward: bool, distance: usize) {
        let is_array = |key: &ScanKeyData| key.sk_flags.cast_unsigned() & pg_sys::SK_SEARCHARRAY != 0;
        // SAFETY: the scan has preprocessed its keys. The elements of its one array have the type of its one array key.
        unsafe {
            let (scan, state) = (&*self.scan, &*state(self.scan));
            let array = &*state.arrayKeys;
            // The array of a skip scan has a negative length.
            if state.numArrayKeys != 1 || !(0..array.num_elems).contains(&array.cur_elem) {
                return;
            }
            let elements = std::slice::from_raw_parts(array.elem_values, array.num_elems as usize);
            let in_order = |at: usize| if is_forward { at } else { elements.len() - 1 - at };
            let current = in_order(array.cur_elem as usize);
            let wanted = current.max(self.keys_count)..elements.len().min(current + 1 + distance);
            if current + 1 < self.keys_count || wanted.is_empty() {
                return;
            }
            self.keys_count = wanted.end;
            let all = std::slice::from_raw_parts(scan.keyData, scan.numberOfKeys as usize);
            let keys = Vec::from_iter(btree::equality_prefix(all).into_iter().map(|at| all[at]));
            if all.iter().filter(|key| is_array(key)).count() == 1 && keys.iter().any(is_array) {
                let value = |key: &ScanKeyData, at| {
                    if is_array(key) {
                        elements[in_order(at)]
                    } else {
                        key.sk_argument
                    }
                };
                let values = Vec::from_iter(wanted.flat_map(|at| keys.iter().map(move |key| value(key, at))));
                btree::prefetch_matches(scan.indexRelation, heap, &keys, &values);
            }
        }
    }
}

fn heap_block(entry: &BTScanPosItem) -> u32 {
    let block = entry.heapTid.ip_blkid;
    u32::from(block.bi_hi) << 16 | u32::from(block.bi_lo)
}
