//! The columns that a partial aggregation must return (compare PostgreSQL 15, `make_partial_grouping_target`).

use std::ffi::c_void;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, AggSplit, Node, NodeTag, PathTarget, PlannerInfo, RelOptInfo};
use crate::server::{lists, nodes};
use crate::version::planner;

/// The grouping keys and then the partial aggregates, unless the query needs another column, or nothing.
///
/// # Safety
/// The target and `HAVING` condition must be those of the grouping that `root` is planning.
pub unsafe fn partial(root: *mut PlannerInfo, grouped: &PathTarget, having: *mut Node) -> Option<*mut PathTarget> {
    // SAFETY: see above. A target that has labels has one for each column.
    unsafe {
        let partial = pg_sys::create_empty_pathtarget();
        for (at, column) in lists::pointers(grouped.exprs).into_iter().enumerate() {
            let label = if grouped.sortgrouprefs.is_null() {
                0
            } else {
                *grouped.sortgrouprefs.add(at)
            };
            if !pg_sys::get_sortgroupref_clause_noerr(label, (*(*root).parse).groupClause).is_null() {
                pg_sys::add_column_to_pathtarget(partial, column, label);
            }
        }
        add_redundant_keys(root, partial);
        let lacks_column =
            add_aggregates(grouped.exprs.cast(), partial.cast()) || add_aggregates(having, partial.cast());
        (!lacks_column && !(*partial).exprs.is_null()).then(|| pg_sys::set_pathtarget_cost_width(root, partial))
    }
}

/// The columns that a partial aggregation needs of its input, unless that is a partition which lacks a key.
///
/// # Safety
/// The relation must be the input of the grouping that `root` is planning.
pub unsafe fn input(root: *mut PlannerInfo, relation: &RelOptInfo) -> Option<*mut PathTarget> {
    // SAFETY: see above.
    unsafe {
        let columns = pg_sys::copy_pathtarget(relation.reltarget);
        (!add_redundant_keys(root, columns) || relation.reloptkind == pg_sys::RelOptKind::RELOPT_BASEREL)
            .then_some(columns)
    }
}

/// From 16 on, the planner leaves out a key that is constant or follows from the others, and takes its value from any row of the
/// group. The evaluator returns only keys and aggregates, so it groups by all keys. Returns whether one was missing.
///
/// # Safety
/// The target must belong to the grouping that `root` is planning.
unsafe fn add_redundant_keys(root: *mut PlannerInfo, target: *mut PathTarget) -> bool {
    // SAFETY: see above. A target has a label for each column, or no labels.
    unsafe {
        let (count, labels) = (lists::cells((*target).exprs).len(), (*target).sortgrouprefs);
        let mut missing = lists::pointers::<pg_sys::SortGroupClause>((*(*root).parse).groupClause);
        missing.retain(|&key| labels.is_null() || (0..count).all(|at| *labels.add(at) != (*key).tleSortGroupRef));
        for &key in &missing {
            let column = pg_sys::get_sortgroupclause_expr(key, (*root).processed_tlist);
            pg_sys::add_column_to_pathtarget(target, column.cast(), (*key).tleSortGroupRef);
        }
        !missing.is_empty()
    }
}

/// A target of `ancestor` in terms of the columns of `table`, which is that relation or one of its descendants.
///
/// # Safety
/// The arguments must belong to the query that `root` is planning.
pub unsafe fn inherited(
    root: *mut PlannerInfo,
    target: *mut PathTarget,
    ancestor: *mut RelOptInfo,
    table: *mut RelOptInfo,
) -> *mut PathTarget {
    // SAFETY: see above.
    unsafe {
        let copy = pg_sys::copy_pathtarget(target);
        if table != ancestor {
            (*copy).exprs = planner::for_descendant(root, (*copy).exprs, ancestor, table);
        }
        copy
    }
}

/// A tree walker that adds an expression's aggregates to a `PathTarget`. It stops with true at a column outside of keys and aggregates.
#[pg_guard]
unsafe extern "C-unwind" fn add_aggregates(node: *mut Node, partial: *mut c_void) -> bool {
    // SAFETY: the node is null or an expression, and the context is the target.
    unsafe {
        if node.is_null() || pg_sys::list_member((*partial.cast::<PathTarget>()).exprs, node.cast()) {
            return false;
        }
        match nodes::tag(node) {
            NodeTag::T_Var | NodeTag::T_PlaceHolderVar => true,
            NodeTag::T_Aggref => {
                let aggregate = pg_sys::copyObjectImpl(node.cast());
                pg_sys::mark_partial_aggref(aggregate.cast(), AggSplit::AGGSPLIT_INITIAL_SERIAL);
                pg_sys::add_new_column_to_pathtarget(partial.cast(), aggregate.cast());
                false
            }
            _ => pg_sys::expression_tree_walker(node, Some(add_aggregates), partial),
        }
    }
}
