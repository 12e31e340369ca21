//! Which tables of an aggregation the evaluator can take.

use pg_scan::evaluator::Evaluator;

use super::outputs::Outputs;
use crate::binding::pg_sys::{self, NodeTag, Path, PlannerInfo, RelOptInfo, RelOptKind};
use crate::query::translate::{Obstacle, Stage};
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

/// The relation itself or, of a join, the one with the most rows, provided that it has a candidate among its leaves.
///
/// # Safety
/// `root` must have made the paths of the relation.
pub unsafe fn largest_candidate(root: *mut PlannerInfo, relation: *mut RelOptInfo) -> Option<*mut RelOptInfo> {
    // SAFETY: see above. From 16 on, a join's set also has numbers that belong to no relation.
    unsafe {
        let members = nodes::members((*relation).relids).filter_map(|relid| nodes::live_relation(root, relid as _));
        let largest = match (*relation).reloptkind {
            RelOptKind::RELOPT_JOINREL if !pg_sys::is_dummy_rel(relation) => {
                members.max_by(|&one, &other| (*one).rows.total_cmp(&(*other).rows))?
            }
            _ => relation,
        };
        leaves(root, largest)?
            .into_iter()
            .any(|table| is_candidate(root, table))
            .then_some(largest)
    }
}

/// Succeeds if the evaluator accepts an aggregation together with all conditions of the table.
///
/// # Safety
/// The table must be a candidate, and the aggregation must refer to its columns.
pub unsafe fn check_program(root: *mut PlannerInfo, table: *mut RelOptInfo, outputs: &Outputs) -> Result<(), Obstacle> {
    // SAFETY: see above. The planner has locked the table.
    unsafe {
        let conditions = pg_sys::extract_actual_clauses((*table).baserestrictinfo, false);
        let opened = pg_sys::table_open(
            nodes::range_table_entry(root, (*table).relid).relid,
            pg_sys::NoLock as _,
        );
        let program = outputs.program(opened, conditions, Stage::Planning((*table).relid));
        pg_sys::table_close(opened, pg_sys::NoLock as _);
        Evaluator::new(&program?).map(drop).or(Err(Obstacle::SIZE))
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
