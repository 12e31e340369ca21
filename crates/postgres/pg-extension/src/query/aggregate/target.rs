//! The columns that a partial aggregation must return (compare PostgreSQL 15, `make_partial_grouping_target`).

use std::ffi::c_void;

use pgrx::pg_sys::{self, AggSplit, Node, NodeTag, PathTarget, PlannerInfo, RelOptInfo};

use crate::server::lists;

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
        let lacks_column =
            add_aggregates(grouped.exprs.cast(), partial.cast()) || add_aggregates(having, partial.cast());
        (!lacks_column && !(*partial).exprs.is_null()).then(|| pg_sys::set_pathtarget_cost_width(root, partial))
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
            let columns = (*copy).exprs.cast();
            (*copy).exprs =
                pg_sys::adjust_appendrel_attrs_multilevel(root, columns, (*table).relids, (*ancestor).relids).cast();
        }
        copy
    }
}

/// A tree walker that adds an expression's aggregates to a `PathTarget`. It stops with true at a column outside of keys and aggregates.
#[pgrx::pg_guard]
unsafe extern "C-unwind" fn add_aggregates(node: *mut Node, partial: *mut c_void) -> bool {
    // SAFETY: the node is null or an expression, and the context is the target.
    unsafe {
        if node.is_null() || pg_sys::list_member((*partial.cast::<PathTarget>()).exprs, node.cast()) {
            return false;
        }
        match (*node).type_ {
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
