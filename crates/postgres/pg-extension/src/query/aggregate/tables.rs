//! Which tables of an aggregation the evaluator can take.

use pg_scan::evaluator::Evaluator;

use super::outputs::Outputs;
use crate::binding::pg_sys::{self, NodeTag, Path, PathTarget, PlannerInfo, RelOptInfo};
use crate::query::translate::Stage;
use crate::query::{eligibility, rows};
use crate::server::{lists, nodes};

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
        // The planner does not look at the children of an empty parent, so they have no paths.
        nodes::live_relation(root, relid)?;
        if !nodes::range_table_entry(root, relid).inh {
            return (!(*relation).cheapest_total_path.is_null()).then(|| vec![relation]);
        }
        let mut found = Vec::new();
        for link in lists::pointers::<pg_sys::AppendRelInfo>((*root).append_rel_list) {
            if (*link).parent_relid == relid
                && let Some(child) = nodes::live_relation(root, (*link).child_relid)
            {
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
        let entry = nodes::range_table_entry(root, (*table).relid);
        let opened = pg_sys::table_open(entry.relid, pg_sys::NoLock as _);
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
        let tag = nodes::tag(path);
        is_wanted(path)
            || match tag {
                NodeTag::T_AggPath => below((*nodes::cast::<pg_sys::AggPath>(path)).subpath),
                NodeTag::T_GroupPath => below((*nodes::cast::<pg_sys::GroupPath>(path)).subpath),
                NodeTag::T_SortPath => below((*nodes::cast::<pg_sys::SortPath>(path)).subpath),
                NodeTag::T_GatherPath => below((*nodes::cast::<pg_sys::GatherPath>(path)).subpath),
                NodeTag::T_GatherMergePath => below((*nodes::cast::<pg_sys::GatherMergePath>(path)).subpath),
                NodeTag::T_ProjectionPath => below((*nodes::cast::<pg_sys::ProjectionPath>(path)).subpath),
                NodeTag::T_AppendPath => lists::pointers((*nodes::cast::<pg_sys::AppendPath>(path)).subpaths)
                    .into_iter()
                    .any(below),
                _ => false,
            }
    }
}
