//! How many rows of a node the statement is certain to use, if the node has that many and nothing fails.
//!
//! The demand passes from the root to the node. A node that returns at most one row for each row of its child needs at least as many
//! rows as are needed of it. A node that may stop early is certain only of the row that it is fetching.
//!
//! Every function here requires the nodes of a running executor. Source: the `Exec` function of each node in PostgreSQL 15.

use std::collections::HashMap;
use std::ffi::c_void;

use super::expressions;
use crate::binding::pg_sys::AggStrategy::{AGG_HASHED, AGG_PLAIN};
use crate::binding::pg_sys::{self, JoinState, LimitState, NodeTag, PlanState, SubLinkType, SubPlan, SubPlanState};
use crate::server::{lists, nodes};

/// The node will be read to its end.
pub const ALL: u64 = u64::MAX;

/// For each node of a plan, what fetches its rows. A common table expression or a subplan can have several consumers.
pub struct Consumers {
    root: *mut PlanState,
    by_node: HashMap<*mut PlanState, Vec<Consumer>>,
}

#[derive(Clone, Copy)]
enum Consumer {
    Node(*mut PlanState),
    Expression(*mut SubPlan),
}

/// For a batch node, the rows that it has already read for its next batch.
type RowsRead<'a> = &'a dyn Fn(*mut PlanState) -> Option<u64>;

impl Consumers {
    pub unsafe fn of(root: *mut PlanState) -> Consumers {
        let mut by_node = HashMap::<_, Vec<_>>::new();
        let mut unvisited = vec![root];
        while let Some(node) = unvisited.pop() {
            // SAFETY: see the module.
            for (child, consumer) in unsafe { children(node) } {
                let consumers = by_node.entry(child).or_insert_with(|| {
                    unvisited.push(child);
                    Vec::new()
                });
                consumers.extend(consumer);
            }
        }
        Consumers { root, by_node }
    }

    /// The demand for a node. Zero means that even the row being fetched may remain unused.
    pub unsafe fn demand(&self, node: *mut PlanState, at_root: u64, rows_read: RowsRead) -> u64 {
        // SAFETY: see the module.
        unsafe { self.derive(node, rows_read, &mut HashMap::from([(self.root, at_root)])) }
    }

    /// If the node's parent is a Limit node, the bound that it passes to `ExecSetTupleBound` (`compute_tuples_needed`).
    pub unsafe fn bound(&self, node: *mut PlanState) -> Option<i64> {
        let [Consumer::Node(parent)] = self.by_node.get(&node)?[..] else {
            return None;
        };
        // SAFETY: the tag is checked before the cast.
        let limit =
            unsafe { (nodes::tag(parent) == NodeTag::T_LimitState).then(|| &*nodes::cast::<LimitState>(parent)) }?;
        let is_bounded = !limit.noCount && limit.limitOption != pg_sys::LimitOption::LIMIT_OPTION_WITH_TIES;
        Some(
            limit
                .count
                .checked_add(limit.offset)
                .filter(|_| is_bounded)
                .unwrap_or(-1),
        )
    }

    unsafe fn derive(
        &self,
        node: *mut PlanState,
        rows_read: RowsRead,
        known: &mut HashMap<*mut PlanState, u64>,
    ) -> u64 {
        if let Some(&demand) = known.get(&node) {
            return demand;
        }
        // SAFETY: see the module.
        let of_consumer = |consumer: &Consumer| unsafe {
            pg_sys::check_stack_depth();
            match *consumer {
                Consumer::Expression(plan)
                    if (*plan).useHashTable || (*plan).subLinkType == SubLinkType::ARRAY_SUBLINK =>
                {
                    ALL
                }
                Consumer::Expression(_) => 1,
                // A data-modifying common table expression always runs to its end.
                Consumer::Node(parent) if nodes::tag(parent) == NodeTag::T_ModifyTableState && parent != self.root => {
                    ALL
                }
                Consumer::Node(parent) => {
                    let wanted = self.derive(parent, rows_read, known).max(1);
                    rows_read(parent).map_or_else(|| of_child(parent, node, wanted), |count| less(wanted, count))
                }
            }
        };
        let demand = self
            .by_node
            .get(&node)
            .into_iter()
            .flatten()
            .map(of_consumer)
            .min()
            .unwrap_or(0);
        known.insert(node, demand);
        demand
    }
}

/// The nodes below this one. A common table expression hangs below some node, but its rows are fetched by its scans.
unsafe fn children(node: *mut PlanState) -> Vec<(*mut PlanState, Option<Consumer>)> {
    unsafe extern "C-unwind" fn add(child: *mut PlanState, all: *mut c_void) -> bool {
        // SAFETY: the context is the vector below.
        unsafe { (*all.cast::<Vec<*mut PlanState>>()).push(child) };
        false
    }
    let mut all = Vec::<*mut PlanState>::new();
    // SAFETY: both lists have the states of subplans, and the tag is checked before the cast.
    unsafe {
        pg_sys::planstate_tree_walker(node, Some(add), (&raw mut all).cast());
        let subplans = [(*node).initPlan, (*node).subPlan]
            .map(|list| lists::pointers::<SubPlanState>(list))
            .concat();
        let consumer = |child| match subplans.iter().find(|state| (***state).planstate == child) {
            Some(&state) if (*(*state).subplan).subLinkType == SubLinkType::CTE_SUBLINK => None,
            Some(&state) => Some(Consumer::Expression((*state).subplan)),
            None => Some(Consumer::Node(node)),
        };
        let mut children = Vec::from_iter(all.into_iter().map(|child| (child, consumer(child))));
        if nodes::tag(node) == NodeTag::T_CteScanState {
            children.push((
                (*nodes::cast::<pg_sys::CteScanState>(node)).cteplanstate,
                Some(Consumer::Node(node)),
            ));
        }
        children
    }
}

/// The demand for a child, if `wanted` more rows are needed of its parent.
unsafe fn of_child(parent: *mut PlanState, child: *mut PlanState, wanted: u64) -> u64 {
    let all_or = |otherwise| if wanted == ALL { ALL } else { otherwise };
    // SAFETY: the plan and its state are cast to the types of the plan's tag.
    unsafe {
        let plan = (*parent).plan;
        match nodes::tag(plan) {
            NodeTag::T_Sort | NodeTag::T_Hash => ALL,
            NodeTag::T_ModifyTable if (*plan).targetlist.is_null() => ALL,
            NodeTag::T_Agg => match &*nodes::cast::<pg_sys::Agg>(plan) {
                aggregate if matches!(aggregate.aggstrategy, AGG_PLAIN | AGG_HASHED) => ALL,
                // The row that ends the last group is fetched, but not aggregated.
                aggregate if aggregate.groupingSets.is_null() => less(wanted, 1),
                _ => all_or(0),
            },
            NodeTag::T_Limit => {
                let limit = &*nodes::cast::<LimitState>(parent);
                let until = |end: i64| end.saturating_sub(limit.position).max(0).cast_unsigned();
                let with_offset = wanted.saturating_add(until(limit.offset));
                match limit.noCount {
                    true => with_offset,
                    false => with_offset.min(until(limit.offset.saturating_add(limit.count))),
                }
            }
            NodeTag::T_Result
            | NodeTag::T_SubqueryScan
            | NodeTag::T_CteScan
            | NodeTag::T_Append
            | NodeTag::T_Material
            | NodeTag::T_Memoize
            | NodeTag::T_Unique
            | NodeTag::T_Group
            | NodeTag::T_LockRows
            | NodeTag::T_ModifyTable => wanted,
            // From 18 on this node has two children, and may end with the first.
            NodeTag::T_SetOp if child != (*parent).lefttree => 1,
            NodeTag::T_ProjectSet
            | NodeTag::T_MergeAppend
            | NodeTag::T_IncrementalSort
            | NodeTag::T_SetOp
            | NodeTag::T_RecursiveUnion
            | NodeTag::T_Gather
            | NodeTag::T_GatherMerge => all_or(1),
            NodeTag::T_WindowAgg if (*nodes::cast::<pg_sys::WindowAgg>(plan)).runCondition.is_null() => all_or(1),
            // A hash join fetches one outer row before it builds its table, and stops if the table is empty.
            NodeTag::T_HashJoin if (*nodes::cast::<pg_sys::HashJoinState>(parent)).hj_HashTable.is_null() => 1,
            NodeTag::T_HashJoin | NodeTag::T_NestLoop => {
                let join = &*parent.cast::<JoinState>();
                let stops_at_match = join.single_match || join.jointype == pg_sys::JoinType::JOIN_ANTI;
                let has_one_inner_row = || {
                    expressions::scanned_functions((*plan).righttree)
                        .is_some_and(|functions| !pg_sys::expression_returns_set(functions))
                };
                match child == (*parent).lefttree {
                    true if stops_at_match || has_one_inner_row() => wanted,
                    true => all_or(1),
                    false if stops_at_match => 1,
                    false => wanted,
                }
            }
            _ => 1,
        }
    }
}

fn less(demand: u64, count: u64) -> u64 {
    if demand == ALL {
        ALL
    } else {
        demand.saturating_sub(count)
    }
}
