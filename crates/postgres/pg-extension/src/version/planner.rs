//! Paths, plans and expressions.

use crate::binding::pg_sys::{
    self, JoinType, List, NodeTag, PartitionPruneInfo, Path, Plan, PlannedStmt, PlannerInfo, RelOptInfo,
};

/// The joins whose result does not depend on outer rows without a match.
pub const JOINS_OF_MATCHES: &[JoinType::Type] = &[
    JoinType::JOIN_INNER,
    JoinType::JOIN_SEMI,
    JoinType::JOIN_RIGHT,
    #[cfg(since_18)]
    JoinType::JOIN_RIGHT_SEMI,
];

/// The providers whose collations all compare bytes.
pub const BYTEWISE_PROVIDERS: &[u8] = &[
    #[cfg(since_17)]
    pg_sys::COLLPROVIDER_BUILTIN,
];

/// Expressions of `ancestor` in terms of the columns of its descendant.
///
/// # Safety
/// The arguments must belong to the query that `root` is planning.
pub unsafe fn for_descendant(
    root: *mut PlannerInfo,
    expressions: *mut List,
    ancestor: *mut RelOptInfo,
    descendant: *mut RelOptInfo,
) -> *mut List {
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_16))]
        let (ancestor, descendant) = ((*ancestor).relids, (*descendant).relids);
        pg_sys::adjust_appendrel_attrs_multilevel(root, expressions.cast(), descendant, ancestor).cast()
    }
}

/// Gives a path the estimates of another. From 18 on, the penalty for nodes that a setting has disabled is apart from the cost.
pub fn copy_estimates(from: &Path, to: &mut Path) {
    (to.rows, to.startup_cost, to.total_cost) = (from.rows, from.startup_cost, from.total_cost);
    #[cfg(since_18)]
    {
        to.disabled_nodes = from.disabled_nodes;
    }
}

/// The order of the grouping keys. From 16 on, the planner appends the arguments of an aggregate with `DISTINCT`.
///
/// # Safety
/// `root` must be planning a grouping.
pub unsafe fn group_pathkeys(root: &PlannerInfo) -> *mut List {
    #[cfg(not(since_16))]
    return root.group_pathkeys;
    #[cfg(since_16)]
    // SAFETY: see above.
    unsafe {
        pg_sys::list_copy_head(root.group_pathkeys, root.num_groupby_pathkeys)
    }
}

/// `ROW() < ROW()`, without operands.
pub fn row_is_less() -> pg_sys::RowCompareExpr {
    pg_sys::RowCompareExpr {
        xpr: pg_sys::Expr {
            type_: NodeTag::T_RowCompareExpr,
        },
        #[cfg(not(since_18))]
        rctype: pg_sys::RowCompareType::ROWCOMPARE_LT,
        #[cfg(since_18)]
        cmptype: pg_sys::CompareType::COMPARE_LT,
        ..Default::default()
    }
}

/// How a node prunes partitions at run time, if it does.
///
/// # Safety
/// The node must belong to the statement.
#[cfg(not(since_18))]
pub unsafe fn pruning(_statement: *const PlannedStmt, plan: *mut Plan) -> Option<PartitionPruneInfo> {
    // SAFETY: each cast follows the node's tag.
    unsafe {
        let pruning = match (*plan).type_ {
            NodeTag::T_Append => (*plan.cast::<pg_sys::Append>()).part_prune_info,
            NodeTag::T_MergeAppend => (*plan.cast::<pg_sys::MergeAppend>()).part_prune_info,
            _ => return None,
        };
        pruning.as_ref().copied()
    }
}

/// How a node prunes partitions at run time, if it does.
///
/// # Safety
/// The node must belong to the statement.
#[cfg(since_18)]
pub unsafe fn pruning(statement: *const PlannedStmt, plan: *mut Plan) -> Option<PartitionPruneInfo> {
    // SAFETY: each cast follows the node's tag. The index is negative, or a position in the statement's list.
    unsafe {
        let index = match (*plan).type_ {
            NodeTag::T_Append => (*plan.cast::<pg_sys::Append>()).part_prune_index,
            NodeTag::T_MergeAppend => (*plan.cast::<pg_sys::MergeAppend>()).part_prune_index,
            _ => return None,
        };
        let index = usize::try_from(index).ok()?;
        Some(*(*(*(*statement).partPruneInfos).elements.add(index)).ptr_value.cast())
    }
}

/// Records that a table's partitions are no longer pruned at the executor's start. PostgreSQL 18 would refuse to open them.
///
/// # Safety
/// The table must belong to the statement, whose memory context must be the current one.
#[cfg_attr(not(since_18), expect(unused_variables))]
pub unsafe fn keep_partitions(statement: *mut PlannedStmt, table: &pg_sys::PartitionedRelPruneInfo) {
    #[cfg(since_18)]
    // SAFETY: see above. The map has an entry for each partition, which is zero unless the statement scans it.
    unsafe {
        let leaves = std::slice::from_raw_parts(table.leafpart_rti_map, table.nparts as usize);
        for &leaf in leaves.iter().filter(|leaf| **leaf != 0) {
            (*statement).unprunableRelids = pg_sys::bms_add_member((*statement).unprunableRelids, leaf);
        }
    }
}
