//! Which tables of an aggregation the evaluator can take.

use pg_scan::evaluator::Evaluator;

use super::outputs::Outputs;
use crate::binding::pg_sys::{self, NodeTag, Path, PathTarget, PlannerInfo, RelOptInfo};
use crate::query::translate::Stage;
use crate::query::{eligibility, rows};
use crate::server::lists;

/// The relation itself, or its partitions or inheritance children that have not been pruned.
///
/// The result is `None` unless all are local tables. Foreign tables, for example, would lose their asynchronous execution.
///
/// # Safety
/// `root` must have made the paths of the relation.
pub unsafe fn leaves(root: *mut PlannerInfo, relation: *mut RelOptInfo) -> Option<Vec<*mut RelOptInfo>> {
    // SAFETY: see above. The arrays have an entry for each `relid`, which is zero for a join.
    unsafe {
        let relid = (*relation).relid;
        if relid == 0 || (*relation).rtekind != pg_sys::RTEKind::RTE_RELATION || !(*relation).fdwroutine.is_null() {
            return None;
        }
        if !(**(*root).simple_rte_array.add(relid as usize)).inh {
            return Some(vec![relation]);
        }
        let mut found = Vec::new();
        for link in lists::pointers::<pg_sys::AppendRelInfo>((*root).append_rel_list) {
            let child = *(*root).simple_rel_array.add((*link).child_relid as usize);
            if (*link).parent_relid == relid && !pg_sys::is_dummy_rel(child) {
                found.extend(leaves(root, child)?);
            }
        }
        Some(found)
    }
}

/// Whether a table is eligible and would be scanned sequentially anyway. This is all that a lookup by index pays for.
///
/// # Safety
/// `root` must have made the paths of the table.
pub unsafe fn is_candidate(root: *mut PlannerInfo, table: *mut RelOptInfo) -> bool {
    // SAFETY: see above.
    unsafe { scans_sequentially((*table).cheapest_total_path) && eligibility::is_eligible(root, table) }
}

/// Whether the evaluator accepts a partial target together with all conditions of the table.
///
/// # Safety
/// The table must be a candidate, and the target must refer to its columns.
pub unsafe fn can_evaluate(root: *mut PlannerInfo, table: *mut RelOptInfo, partial: *mut PathTarget) -> bool {
    // SAFETY: see above. The planner has locked the table.
    unsafe {
        let stage = Stage::Planning((*table).relid);
        let outputs = Outputs::translate(lists::pointers((*partial).exprs), stage);
        let conditions = pg_sys::extract_actual_clauses((*table).baserestrictinfo, false);
        let entry = *(*root).simple_rte_array.add((*table).relid as usize);
        let opened = pg_sys::table_open((*entry).relid, pg_sys::NoLock as _);
        let program = outputs.and_then(|outputs| outputs.program(opened, conditions, stage));
        pg_sys::table_close(opened, pg_sys::NoLock as _);
        program.is_some_and(|program| Evaluator::new(&program).is_ok())
    }
}

/// Whether a sequential scan is among the sources of a path.
///
/// # Safety
/// The path must be valid.
pub unsafe fn scans_sequentially(path: *mut Path) -> bool {
    // SAFETY: see above.
    unsafe {
        contains(path, &|step| {
            (*step).pathtype == NodeTag::T_SeqScan || rows::is_path(step)
        })
    }
}

/// Whether a path uses parallel workers.
///
/// # Safety
/// The path must be valid.
pub unsafe fn gathers(path: *mut Path) -> bool {
    // SAFETY: see above.
    unsafe {
        contains(path, &|step| {
            matches!((*step).pathtype, NodeTag::T_Gather | NodeTag::T_GatherMerge)
        })
    }
}

/// # Safety
/// The path must be valid.
unsafe fn contains(path: *mut Path, is_wanted: &dyn Fn(*mut Path) -> bool) -> bool {
    // SAFETY: the tag names the path's type.
    unsafe {
        let below = |input| contains(input, is_wanted);
        is_wanted(path)
            || match (*path).type_ {
                NodeTag::T_AggPath => below((*path.cast::<pg_sys::AggPath>()).subpath),
                NodeTag::T_GroupPath => below((*path.cast::<pg_sys::GroupPath>()).subpath),
                NodeTag::T_SortPath => below((*path.cast::<pg_sys::SortPath>()).subpath),
                NodeTag::T_GatherPath => below((*path.cast::<pg_sys::GatherPath>()).subpath),
                NodeTag::T_GatherMergePath => below((*path.cast::<pg_sys::GatherMergePath>()).subpath),
                NodeTag::T_ProjectionPath => below((*path.cast::<pg_sys::ProjectionPath>()).subpath),
                NodeTag::T_AppendPath => lists::pointers((*path.cast::<pg_sys::AppendPath>()).subpaths)
                    .into_iter()
                    .any(below),
                _ => false,
            }
    }
}
