//! Inserts batch nodes into a finished plan.
//!
//! A node whose target list or conditions call a model is *split*: the calls and what follows them move into a batch node above it.
//! The earlier conditions stay below, and those of row security and security barriers are always among them. An Aggregate node, and a
//! nested loop over a function scan, keep their calls, and get a batch node below them that only announces those.
//!
//! Every function here requires a plan that the planner has just returned.

use std::ptr::null_mut;

use super::effects::Effects;
use super::{executor, expressions, setting};
use crate::binding::pg_sys::{
    self, CustomScan, FuncExpr, INDEX_VAR, List, Node, NodeTag, OUTER_VAR, Plan, TargetEntry, Var,
};
use crate::query::eligibility;
use crate::query::node::allocate;
use crate::server::{lists, nodes, plans};
use crate::version::planner;

/// Parallel workers report their statistics by the node's ID. The planner counts its own from zero.
const FIRST_NODE_ID: i32 = 1 << 30;

struct Rewriter {
    statement: *mut pg_sys::PlannedStmt,
    is_batching: bool,
    effects: Effects,
    next_node_id: i32,
}

/// Adapts the plan of a statement that may call a model. A cursor keeps its nodes, because it may scroll or name its current row.
///
/// # Safety
/// See the module.
#[cold]
pub unsafe fn rewrite(statement: &mut pg_sys::PlannedStmt, cursor_options: u32) {
    // SAFETY: see the module. A subplan that was removed is null.
    unsafe {
        let mut rewriter = Rewriter {
            is_batching: setting::is_enabled() && eligibility::is_forward(cursor_options),
            effects: Effects::of(statement),
            next_node_id: FIRST_NODE_ID,
            statement,
        };
        for place in plans::places(statement.subplans)
            .into_iter()
            .chain([&raw mut statement.planTree])
        {
            if !(*place).is_null() {
                *place = rewriter.rewrite(*place, false);
            }
        }
    }
}

impl Rewriter {
    /// `is_marked` means that a merge join returns to earlier rows of this node, which a batch node cannot do.
    unsafe fn rewrite(&mut self, plan: *mut Plan, is_marked: bool) -> *mut Plan {
        // SAFETY: see the module.
        unsafe {
            pg_sys::check_stack_depth();
            if let Some(pruning) = planner::pruning(self.statement, plan) {
                defer_pruning(self.statement, &pruning);
            }
            for place in plans::children(plan) {
                let is_child_marked = match nodes::tag(plan) {
                    NodeTag::T_MergeJoin => *place == (*plan).righttree,
                    tag => is_marked && tag == NodeTag::T_Result,
                };
                *place = self.rewrite(*place, is_child_marked);
            }
            if !self.is_batching || is_marked {
                return plan;
            }
            let (calls, outer) = (self.calls_for_outer_rows(plan), (*plan).lefttree);
            if !calls.is_empty() && !self.effects.after_first_row(outer) {
                (*plan).lefttree = self.batch_node(outer, calls, outputs(outer, INDEX_VAR), null_mut());
            }
            if !can_split(plan) {
                return plan;
            }
            move_join_conditions(plan);
            self.split(plan)
        }
    }

    /// The calls that a node makes for each row of its outer child, in terms of a batch node between the two.
    unsafe fn calls_for_outer_rows(&self, plan: *mut Plan) -> Vec<*mut Node> {
        // SAFETY: each node is cast to the type of its tag. A nested loop sets its parameters from outer variables.
        unsafe {
            let (evaluated, parameters) = match nodes::tag(plan) {
                NodeTag::T_Agg => (aggregate_inputs(plan), Vec::new()),
                NodeTag::T_NestLoop => (
                    Vec::from_iter(expressions::scanned_functions((*plan).righttree)),
                    lists::pointers::<pg_sys::NestLoopParam>((*nodes::cast::<pg_sys::NestLoop>(plan)).nestParams),
                ),
                _ => return Vec::new(),
            };
            let outer_column = |node: *mut Node| match nodes::tag(node) {
                NodeTag::T_Var => Some(*nodes::cast::<Var>(node)),
                NodeTag::T_Param => {
                    let used = &*nodes::cast::<pg_sys::Param>(node);
                    let set = parameters.iter().find(|set| (***set).paramno == used.paramid)?;
                    (used.paramkind == pg_sys::ParamKind::PARAM_EXEC).then(|| *(**set).paramval)
                }
                _ => None,
            };
            let accepts = |arguments| {
                let is_per_row = nodes::tag(plan) == NodeTag::T_Agg
                    || expressions::contains(arguments, &|node| outer_column(node).is_some());
                is_per_row && !self.effects.in_expression(arguments) && can_evaluate_twice(arguments)
            };
            let calls = expressions::certain_calls(lists::from_pointers(evaluated).cast(), &accepts);
            let mut translate = |node| {
                outer_column(node).map(|column| {
                    allocate(Var {
                        varno: INDEX_VAR,
                        ..column
                    })
                    .cast()
                })
            };
            Vec::from_iter(calls.into_iter().map(|call| expressions::replace(call, &mut translate)))
        }
    }

    /// Splits a node before its target list, or else before its last condition with a call, and then splits the lower part again.
    unsafe fn split(&mut self, plan: *mut Plan) -> *mut Plan {
        // SAFETY: the node can compute any target list of the columns that it uses now.
        unsafe {
            pg_sys::check_stack_depth();
            let (effects, original) = (self.effects, *plan);
            let conditions = lists::pointers::<Node>(original.qual);
            for position in (0..=conditions.len()).rev() {
                let step = conditions.get(position).copied().unwrap_or(original.targetlist.cast());
                let calls = expressions::certain_calls(step, &|arguments| !effects.in_expression(arguments));
                if calls.is_empty() {
                    continue;
                }
                let mut columns = null_mut();
                let mut lifted = |node| lift(node, &calls, &mut columns);
                let targets = lifted(original.targetlist.cast()).cast();
                let later = lists::from_pointers(conditions[position..].iter().copied().map(&mut lifted));
                let announced = Vec::from_iter(calls.iter().copied().map(lifted));
                (*plan).targetlist = columns;
                (*plan).qual = lists::from_pointers(conditions[..position].iter().copied());
                if !effects.after_first_row(plan) {
                    let below = self.split(plan);
                    return self.batch_node(below, announced, targets, later);
                }
                *plan = original;
            }
            plan
        }
    }

    /// The new node takes over its child's InitPlans, because both may use their results.
    unsafe fn batch_node(
        &mut self,
        below: *mut Plan,
        calls: Vec<*mut Node>,
        targetlist: *mut List,
        qual: *mut List,
    ) -> *mut Plan {
        self.next_node_id += 1;
        // SAFETY: see the module.
        unsafe {
            let plan = Plan {
                type_: NodeTag::T_CustomScan,
                plan_node_id: self.next_node_id,
                parallel_aware: false,
                targetlist,
                qual,
                lefttree: below,
                righttree: null_mut(),
                initPlan: std::mem::take(&mut (*below).initPlan),
                ..*below
            };
            let scan = CustomScan {
                scan: pg_sys::Scan { plan, scanrelid: 0 },
                custom_scan_tlist: outputs(below, OUTER_VAR),
                custom_exprs: lists::from_pointers(calls),
                methods: &executor::PLAN_METHODS.0,
                ..Default::default()
            };
            allocate(scan).cast()
        }
    }
}

/// Translates an expression for a batch node. Its columns and aggregates, and the arguments of `calls`, are added to the target list below.
unsafe fn lift(expression: *mut Node, calls: &[*mut Node], below: &mut *mut List) -> *mut Node {
    // SAFETY: a call is a `FuncExpr`, and the list has target entries.
    unsafe {
        let mut column = |node: *mut Node| {
            if nodes::tag(node) == NodeTag::T_Const {
                return node;
            }
            *below = pg_sys::add_to_flat_tlist(*below, lists::from_pointers([node]));
            pg_sys::makeVarFromTargetEntry(INDEX_VAR, pg_sys::tlist_member(node.cast(), *below)).cast()
        };
        expressions::replace(expression, &mut |node| match nodes::tag(node) {
            NodeTag::T_Var | NodeTag::T_Aggref | NodeTag::T_WindowFunc | NodeTag::T_GroupingFunc => Some(column(node)),
            _ if calls.contains(&node) => {
                let call = *nodes::cast::<FuncExpr>(node);
                let args = lists::from_pointers(lists::pointers(call.args).into_iter().map(&mut column));
                Some(allocate(FuncExpr { args, ..call }).cast())
            }
            _ => None,
        })
    }
}

/// A target list that refers to each output of a plan.
unsafe fn outputs(plan: *mut Plan, relation: i32) -> *mut List {
    // SAFETY: a target list has target entries.
    unsafe {
        lists::from_pointers(
            lists::pointers::<TargetEntry>((*plan).targetlist)
                .into_iter()
                .map(|entry| {
                    let expr = pg_sys::makeVarFromTargetEntry(relation, entry).cast();
                    allocate(TargetEntry { expr, ..*entry })
                }),
        )
    }
}

unsafe fn can_split(plan: *mut Plan) -> bool {
    // SAFETY: the plan is cast to the type of its tag.
    unsafe {
        match nodes::tag(plan) {
            // Without a child it has one row, and PL/pgSQL expects this plan for a simple expression.
            NodeTag::T_Result => !(*plan).lefttree.is_null(),
            // A run condition refers to the node's own target list.
            NodeTag::T_WindowAgg => (*nodes::cast::<pg_sys::WindowAgg>(plan)).runCondition.is_null(),
            _ => pg_sys::is_projection_capable_plan(plan),
        }
    }
}

/// What an Aggregate node evaluates for every input row: each aggregate's filter, or without one its arguments.
unsafe fn aggregate_inputs(plan: *mut Plan) -> Vec<*mut Node> {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        let all = lists::from_pointers([(*plan).targetlist, (*plan).qual]);
        let aggregates = expressions::find(all.cast(), &|node| nodes::tag(node) == NodeTag::T_Aggref);
        let input = |node: *mut Node| match &*nodes::cast::<pg_sys::Aggref>(node) {
            aggregate if aggregate.aggfilter.is_null() => aggregate.args.cast(),
            aggregate => aggregate.aggfilter.cast(),
        };
        aggregates.into_iter().map(input).collect()
    }
}

/// A subquery, or a user's function that is not immutable, could call a model itself.
unsafe fn can_evaluate_twice(arguments: *mut Node) -> bool {
    // SAFETY: a node is cast to the type of its tag.
    unsafe {
        !expressions::contains(arguments, &|node| match nodes::tag(node) {
            NodeTag::T_FuncExpr => {
                let function = (*nodes::cast::<FuncExpr>(node)).funcid;
                pg_sys::FirstNormalObjectId <= function.to_u32()
                    && pg_sys::func_volatile(function) as u8 != pg_sys::PROVOLATILE_IMMUTABLE
            }
            tag => tag == NodeTag::T_SubPlan,
        })
    }
}

/// Turns an inner join's conditions, from the first one with a call, into conditions on the joined rows, which can be split off.
unsafe fn move_join_conditions(plan: *mut Plan) {
    // SAFETY: each kind of join begins with a `Join`, and a condition's tag is checked before the cast.
    unsafe {
        if !matches!(
            nodes::tag(plan),
            NodeTag::T_NestLoop | NodeTag::T_HashJoin | NodeTag::T_MergeJoin
        ) {
            return;
        }
        let join = &mut *plan.cast::<pg_sys::Join>();
        let mut earlier = lists::pointers::<Node>(join.joinqual);
        let first = earlier
            .iter()
            .position(|&condition| !expressions::certain_calls(condition, &|_| true).is_empty());
        let moved = earlier.split_off(first.unwrap_or(earlier.len()));
        // A join that stops at its first match must keep each comparison of its two sides, which may be what makes the match unique.
        let may_compare_sides = |&condition: &*mut Node| {
            nodes::tag(condition) == NodeTag::T_OpExpr && {
                let operands = lists::pointers::<Node>((*nodes::cast::<pg_sys::OpExpr>(condition)).args);
                operands
                    .into_iter()
                    .all(|operand| nodes::tag(operand) != NodeTag::T_Const)
            }
        };
        if join.jointype == pg_sys::JoinType::JOIN_INNER && !(join.inner_unique && moved.iter().any(may_compare_sides))
        {
            join.joinqual = lists::from_pointers(earlier);
            join.plan.qual = lists::from_pointers(moved.into_iter().chain(lists::pointers(join.plan.qual)));
        }
    }
}

/// Moves partition pruning that calls a model from the executor's start, which `EXPLAIN` also runs, to the first row.
unsafe fn defer_pruning(statement: *mut pg_sys::PlannedStmt, pruning: &pg_sys::PartitionPruneInfo) {
    // SAFETY: the list has a list of tables for each hierarchy.
    unsafe {
        for hierarchy in lists::pointers(pruning.prune_infos) {
            for table in lists::pointers::<pg_sys::PartitionedRelPruneInfo>(hierarchy) {
                if expressions::contains((*table).initial_pruning_steps.cast(), &|node| {
                    expressions::is_call(node)
                }) {
                    let steps = std::mem::take(&mut (*table).initial_pruning_steps);
                    planner::keep_partitions(statement, &*table);
                    // Steps for the execution, if there are any, include the initial ones.
                    if (*table).exec_pruning_steps.is_null() {
                        (*table).exec_pruning_steps = steps;
                    }
                }
            }
        }
    }
}
