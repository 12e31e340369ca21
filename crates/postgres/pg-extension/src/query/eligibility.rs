//! The scans that parallel query may take over. All others keep PostgreSQL's own plan nodes.

use std::collections::BTreeSet;
use std::ptr::null_mut;
use std::sync::atomic::AtomicPtr;
use std::sync::atomic::Ordering::Relaxed;

use crate::binding::pg_sys::{self, CmdType, Index, List, PlannerInfo, RTEKind, RelOptInfo, RelOptKind};
use crate::query::settings;
use crate::query::translate::Obstacle;
use crate::server::nodes;
use crate::version::heap_scans;

/// The memory context of the statement that is being planned, unless it is for a cursor. The pointer is only compared. The statement's
/// own address would not do, because the planner copies one that has virtual generated columns.
static FORWARD_STATEMENT: AtomicPtr<pg_sys::MemoryContextData> = AtomicPtr::new(null_mut());

/// Plans a statement with these cursor options, which the planner does not pass on to its other hooks.
///
/// A cursor that declares nothing can scroll if its plan can, so it must keep its plan. An error may pass over this frame. If a
/// function catches it while an outer statement is planned, the rest of that statement does without parallel query.
pub fn while_planning<R>(options: u32, plan: impl FnOnce() -> R) -> R {
    // SAFETY: a plain variable of this process.
    let statement = unsafe { pg_sys::CurrentMemoryContext };
    let outer = FORWARD_STATEMENT.load(Relaxed);
    FORWARD_STATEMENT.store(if is_forward(options) { statement } else { null_mut() }, Relaxed);
    let planned = plan();
    FORWARD_STATEMENT.store(outer, Relaxed);
    planned
}

/// Whether a statement with these cursor options is only read forward, and is not a declared cursor.
#[inline]
pub fn is_forward(options: u32) -> bool {
    options & (pg_sys::CURSOR_OPT_PARALLEL_OK | pg_sys::CURSOR_OPT_NO_SCROLL) != 0
        && options & (pg_sys::CURSOR_OPT_SCROLL | pg_sys::CURSOR_OPT_FAST_PLAN) == 0
}

/// Whether every eligible scan is taken over, whatever the gain.
pub fn is_forced() -> bool {
    settings::min_table_blocks() == 0
}

/// Whether parallel query may scan this relation.
///
/// # Safety
/// `rel` must be a relation of `root`, with its size estimated.
pub unsafe fn is_eligible(root: *mut PlannerInfo, rel: *mut RelOptInfo) -> bool {
    // SAFETY: see above.
    unsafe { is_large_table(root, rel) && check_query(root, rel).is_ok() }
}

/// Whether the feature is on, and the relation is a table for it.
///
/// # Safety
/// As for [`is_eligible`].
pub unsafe fn is_large_table(root: *mut PlannerInfo, rel: *mut RelOptInfo) -> bool {
    // SAFETY: the planner's structures are valid, and a simple relation has an entry in the range table.
    unsafe {
        settings::is_enabled()
            && settings::min_table_blocks() <= (*rel).pages
            && matches!(
                (*rel).reloptkind,
                RelOptKind::RELOPT_BASEREL | RelOptKind::RELOPT_OTHER_MEMBER_REL
            )
            && is_user_heap(nodes::range_table_entry(root, (*rel).relid))
            && !pg_sys::is_dummy_rel(rel)
    }
}

/// Succeeds if the statement allows parallel query for such a table.
///
/// # Safety
/// As for [`is_eligible`].
pub unsafe fn check_query(root: *mut PlannerInfo, rel: *mut RelOptInfo) -> Result<(), Obstacle> {
    let is_supplied = |number| {
        0 <= number || [pg_sys::SelfItemPointerAttributeNumber, pg_sys::TableOidAttributeNumber].contains(&number)
    };
    // SAFETY: the planner's structures are valid.
    unsafe {
        let used = || {
            [
                (*(*rel).reltarget).exprs,
                pg_sys::extract_actual_clauses((*rel).baserestrictinfo, false),
            ]
        };
        Err(Obstacle::Other(if !pg_sys::enable_seqscan {
            "enable_seqscan is off"
        } else if heap_scans::snapshots_expire() {
            "old_snapshot_threshold is set"
        } else if !(*rel).lateral_relids.is_null() {
            "the table's columns have lateral references"
        } else if !only_reads_forward(&*root) {
            "the statement locks or changes rows, or is a cursor"
        } else if !attributes(&used(), (*rel).relid).into_iter().all(is_supplied) {
            "of the system columns, only ctid and tableoid are supported"
        } else {
            return Ok(());
        }))
    }
}

/// The numbers of a relation's attributes that these expressions use. Zero is the whole row, and system columns are negative.
///
/// # Safety
/// The lists must consist of planned expressions or target entries.
pub unsafe fn attributes(lists: &[*mut List], relid: Index) -> BTreeSet<i32> {
    // SAFETY: `pull_varattnos` accepts such lists, and null is the empty set.
    unsafe {
        let mut set = null_mut();
        for list in lists {
            pg_sys::pull_varattnos(list.cast(), relid, &raw mut set);
        }
        nodes::members(set)
            .map(|member| member + pg_sys::FirstLowInvalidHeapAttributeNumber)
            .collect()
    }
}

/// Whether neither this query level nor an outer one locks or changes rows, which EvalPlanQual would check again, or is a cursor.
unsafe fn only_reads_forward(root: &PlannerInfo) -> bool {
    // SAFETY: each level has a query, and its parent outlives it.
    unsafe {
        matches!((*root.parse).commandType, CmdType::CMD_SELECT | CmdType::CMD_INSERT)
            && root.rowMarks.is_null()
            && match root.parent_root.as_ref() {
                Some(parent) => only_reads_forward(parent),
                None => root.planner_cxt == FORWARD_STATEMENT.load(Relaxed),
            }
    }
}

unsafe fn is_user_heap(entry: &pg_sys::RangeTblEntry) -> bool {
    let is_table = entry.rtekind == RTEKind::RTE_RELATION
        && matches!(entry.relkind as u8, pg_sys::RELKIND_RELATION | pg_sys::RELKIND_MATVIEW);
    if !is_table || entry.inh || !entry.tablesample.is_null() || entry.relid.to_u32() < pg_sys::FirstNormalObjectId {
        return false;
    }
    // SAFETY: the planner holds a lock on each table of its range table.
    unsafe {
        let table = pg_sys::table_open(entry.relid, pg_sys::NoLock as i32);
        let is_heap = (*table).rd_tableam == pg_sys::GetHeapamTableAmRoutine();
        pg_sys::table_close(table, pg_sys::NoLock as i32);
        is_heap
    }
}
