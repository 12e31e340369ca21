//! Restricts PostgreSQL's own `Seq Scan` node to the blocks that an aggregate's evaluator has handed back.

use pgrx::pg_sys::{self, HeapScanDescData, PlanState, ScanOptions, ScanState, TupleTableSlot};

/// The node's scan descriptor, extended in the way that `HeapScanDescData` extends `TableScanDescData`. The node frees it.
#[repr(C)]
struct ListedScan {
    heap: HeapScanDescData,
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
    // SAFETY: only `extend` creates the node's descriptor. The list lives in the query's memory, and has room for the blocks.
    unsafe {
        assert_eq!((*node).type_, pg_sys::NodeTag::T_SeqScanState);
        let descriptor = &raw mut (*node.cast::<ScanState>()).ss_currentScanDesc;
        if (*descriptor).is_null() {
            *descriptor = extend(node).cast();
        }
        let scan = &mut *(*descriptor).cast::<ListedScan>();
        let list = pg_sys::repalloc(scan.blocks.cast(), size_of_val(blocks)).cast::<u32>();
        list.copy_from_nonoverlapping(blocks.as_ptr(), blocks.len());
        scan.blocks = std::ptr::slice_from_raw_parts_mut(list, blocks.len());
        scan.started_count = 0;
        scan.heap.rs_inited = false;
    }
}

unsafe fn extend(node: *mut PlanState) -> *mut ListedScan {
    // SAFETY: the node has its table open. Nothing points to a new descriptor, so it may move.
    unsafe {
        let (estate, table) = (&*(*node).state, (*node.cast::<ScanState>()).ss_currentRelation);
        let previous = pg_sys::MemoryContextSwitchTo(estate.es_query_cxt);
        let flags = ScanOptions::SO_ALLOW_STRAT | ScanOptions::SO_ALLOW_PAGEMODE;
        let heap = pg_sys::heap_beginscan(
            table,
            estate.es_snapshot,
            0,
            std::ptr::null_mut(),
            std::ptr::null_mut(),
            flags,
        );
        let scan = pg_sys::repalloc(heap.cast(), size_of::<ListedScan>()).cast::<ListedScan>();
        (*scan).execute = (*node).ExecProcNodeReal.expect("an initialized node has a function");
        (*scan).blocks = std::ptr::slice_from_raw_parts_mut(pg_sys::palloc(0).cast(), 0);
        (*scan).started_count = 0;
        pg_sys::MemoryContextSwitchTo(previous);
        pg_sys::ExecSetExecProcNode(node, Some(execute));
        scan
    }
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields.
unsafe extern "C-unwind" fn execute(node: *mut PlanState) -> *mut TupleTableSlot {
    // SAFETY: `extend` has installed this function together with the descriptor.
    unsafe {
        let scan = (*node.cast::<ScanState>()).ss_currentScanDesc.cast::<ListedScan>();
        loop {
            if !(*scan).heap.rs_inited {
                let blocks = &*(*scan).blocks;
                let Some(&block) = blocks.get((*scan).started_count) else {
                    return std::ptr::null_mut();
                };
                (*scan).started_count += 1;
                limit_to(&mut (*scan).heap, block);
            }
            let slot = ((*scan).execute)(node);
            if (*scan).heap.rs_inited {
                return slot;
            }
        }
    }
}

/// `heap_setscanlimits` for one block. `heapgettup_pagemode` clears `rs_inited` again after the block's last row.
pub fn limit_to(scan: &mut HeapScanDescData, block: u32) {
    (scan.rs_startblock, scan.rs_numblocks) = (block, 1);
}
