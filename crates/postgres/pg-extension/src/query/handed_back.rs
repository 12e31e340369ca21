//! Restricts PostgreSQL's own `Seq Scan` node to the blocks that an aggregate's evaluator has handed back.

use crate::binding::pg_sys::{self, HeapScanDescData, PlanState, ScanOptions, ScanState, TupleTableSlot};
use crate::version::heap_scans;

/// Takes the place of the descriptor's `rs_parallelworkerdata`, which a serial scan frees but never reads.
struct ListedScan {
    /// `ExecSeqScan`.
    execute: unsafe extern "C-unwind" fn(*mut PlanState) -> *mut TupleTableSlot,
    blocks: *mut [u32],
    started_count: usize,
}

/// Makes the node's next pass return the rows of these blocks only. The pass does not count as a scan in `pg_stat_user_tables`.
///
/// # Safety
/// `node` must be a `Seq Scan` of a heap that is not parallel aware, and that never runs without this call. The blocks must exist.
pub unsafe fn set_blocks(node: *mut PlanState, blocks: &[u32]) {
    // SAFETY: only `begin` creates the node's descriptor. The list lives in the query's memory, and has room for the blocks.
    unsafe {
        assert_eq!((*node).type_, pg_sys::NodeTag::T_SeqScanState);
        let descriptor = &raw mut (*node.cast::<ScanState>()).ss_currentScanDesc;
        if (*descriptor).is_null() {
            *descriptor = begin(node).cast();
        }
        let heap = (*descriptor).cast::<HeapScanDescData>();
        let scan = &mut *(*heap).rs_parallelworkerdata.cast::<ListedScan>();
        let list = pg_sys::repalloc(scan.blocks.cast(), size_of_val(blocks)).cast::<u32>();
        list.copy_from_nonoverlapping(blocks.as_ptr(), blocks.len());
        scan.blocks = std::ptr::slice_from_raw_parts_mut(list, blocks.len());
        scan.started_count = 0;
        (*heap).rs_inited = false;
    }
}

unsafe fn begin(node: *mut PlanState) -> *mut HeapScanDescData {
    // SAFETY: the node is initialized, and everything is allocated in its query's memory.
    unsafe {
        let (estate, table) = (&*(*node).state, (*node.cast::<ScanState>()).ss_currentRelation);
        let previous = pg_sys::MemoryContextSwitchTo(estate.es_query_cxt);
        // A scan of this type has a read stream, and is not counted.
        let flags = ScanOptions::SO_TYPE_TIDRANGESCAN | ScanOptions::SO_ALLOW_STRAT | ScanOptions::SO_ALLOW_PAGEMODE;
        let heap = pg_sys::heap_beginscan(
            table,
            estate.es_snapshot,
            0,
            std::ptr::null_mut(),
            std::ptr::null_mut(),
            flags,
        )
        .cast::<HeapScanDescData>();
        let scan = pg_sys::palloc(size_of::<ListedScan>()).cast::<ListedScan>();
        scan.write(ListedScan {
            execute: (*node).ExecProcNodeReal.expect("an initialized node has a function"),
            blocks: std::ptr::slice_from_raw_parts_mut(pg_sys::palloc(0).cast(), 0),
            started_count: 0,
        });
        (*heap).rs_parallelworkerdata = scan.cast();
        pg_sys::MemoryContextSwitchTo(previous);
        pg_sys::ExecSetExecProcNode(node, Some(execute));
        heap
    }
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields.
unsafe extern "C-unwind" fn execute(node: *mut PlanState) -> *mut TupleTableSlot {
    // SAFETY: `begin` has installed this function together with the descriptor.
    unsafe {
        let heap = (*node.cast::<ScanState>())
            .ss_currentScanDesc
            .cast::<HeapScanDescData>();
        let scan = (*heap).rs_parallelworkerdata.cast::<ListedScan>();
        loop {
            if !(*heap).rs_inited {
                let blocks = &*(*scan).blocks;
                let Some(&block) = blocks.get((*scan).started_count) else {
                    return std::ptr::null_mut();
                };
                (*scan).started_count += 1;
                heap_scans::limit_to(heap, block);
            }
            let slot = ((*scan).execute)(node);
            if (*heap).rs_inited {
                return slot;
            }
        }
    }
}
