//! Whether reading a plan's rows ahead would move a side effect: a volatile function, a row lock or a change.
//!
//! Every function here requires the nodes of a finished plan.

use super::expressions;
use crate::binding::pg_sys::AggStrategy::{AGG_HASHED, AGG_PLAIN};
use crate::binding::pg_sys::{self, Node, NodeTag, Plan};
use crate::server::{lists, nodes, plans};

#[derive(Clone, Copy)]
pub struct Effects {
    /// One of the statement's subplans has an effect. Every use of a subplan or its result then counts as one.
    in_subplans: bool,
}

impl Effects {
    pub unsafe fn of(statement: &pg_sys::PlannedStmt) -> Effects {
        let direct = Effects { in_subplans: false };
        // SAFETY: the list has plans, and null for those that were removed.
        let in_subplans = unsafe {
            let mut subplans = lists::pointers::<Plan>(statement.subplans).into_iter();
            subplans.any(|plan| !plan.is_null() && direct.in_tree(plan))
        };
        Effects { in_subplans }
    }

    pub unsafe fn in_expression(self, expression: *mut Node) -> bool {
        // SAFETY: a node is cast to the type of its tag.
        unsafe {
            let uses_subplan = |node: *mut Node| match nodes::tag(node) {
                NodeTag::T_Param => (*nodes::cast::<pg_sys::Param>(node)).paramkind == pg_sys::ParamKind::PARAM_EXEC,
                tag => tag == NodeTag::T_SubPlan,
            };
            pg_sys::contain_volatile_functions(expression)
                || self.in_subplans && expressions::contains(expression, &uses_subplan)
        }
    }

    /// Whether the plan can have an effect after it has returned its first row.
    pub unsafe fn after_first_row(self, plan: *mut Plan) -> bool {
        // SAFETY: the plan is cast to the type of its tag.
        unsafe {
            pg_sys::check_stack_depth();
            let tag = nodes::tag(plan);
            let reads_all_first = match tag {
                NodeTag::T_Agg => matches!((*nodes::cast::<pg_sys::Agg>(plan)).aggstrategy, AGG_PLAIN | AGG_HASHED),
                _ => matches!(tag, NodeTag::T_Sort | NodeTag::T_Hash),
            };
            let in_child = |child: *mut Plan| {
                let starts_first =
                    child == (*plan).lefttree || matches!(tag, NodeTag::T_HashJoin | NodeTag::T_SubqueryScan);
                if starts_first {
                    self.after_first_row(child)
                } else {
                    self.in_tree(child)
                }
            };
            self.in_node(plan) || !reads_all_first && plans::children(plan).into_iter().any(|child| in_child(*child))
        }
    }

    unsafe fn in_tree(self, plan: *mut Plan) -> bool {
        // SAFETY: see the module.
        unsafe {
            pg_sys::check_stack_depth();
            self.in_node(plan) || plans::children(plan).into_iter().any(|child| self.in_tree(*child))
        }
    }

    unsafe fn in_node(self, plan: *mut Plan) -> bool {
        macro_rules! in_fields {
            ($kind:ty: $($field:ident),+) => {
                $(self.in_expression((*plan.cast::<$kind>()).$field.cast()))||+
            };
        }
        // SAFETY: the plan is cast to the type of its tag, or to one with which that type begins.
        unsafe {
            let in_own_fields = match nodes::tag(plan) {
                NodeTag::T_SeqScan
                | NodeTag::T_SubqueryScan
                | NodeTag::T_WorkTableScan
                | NodeTag::T_NamedTuplestoreScan
                | NodeTag::T_BitmapIndexScan
                | NodeTag::T_BitmapAnd
                | NodeTag::T_BitmapOr
                | NodeTag::T_ProjectSet
                | NodeTag::T_Append
                | NodeTag::T_MergeAppend
                | NodeTag::T_RecursiveUnion
                | NodeTag::T_Material
                | NodeTag::T_Memoize
                | NodeTag::T_Sort
                | NodeTag::T_IncrementalSort
                | NodeTag::T_Group
                | NodeTag::T_Agg
                | NodeTag::T_Unique
                | NodeTag::T_SetOp
                | NodeTag::T_Hash
                | NodeTag::T_Gather
                | NodeTag::T_GatherMerge => false,
                NodeTag::T_CteScan => self.in_subplans,
                NodeTag::T_Result => in_fields!(pg_sys::Result: resconstantqual),
                NodeTag::T_SampleScan => in_fields!(pg_sys::SampleScan: tablesample),
                NodeTag::T_IndexScan => in_fields!(pg_sys::IndexScan: indexqual, indexorderby),
                NodeTag::T_IndexOnlyScan => in_fields!(pg_sys::IndexOnlyScan: indexqual, indexorderby),
                NodeTag::T_BitmapHeapScan => in_fields!(pg_sys::BitmapHeapScan: bitmapqualorig),
                NodeTag::T_TidScan => in_fields!(pg_sys::TidScan: tidquals),
                NodeTag::T_TidRangeScan => in_fields!(pg_sys::TidRangeScan: tidrangequals),
                NodeTag::T_FunctionScan => in_fields!(pg_sys::FunctionScan: functions),
                NodeTag::T_ValuesScan => in_fields!(pg_sys::ValuesScan: values_lists),
                NodeTag::T_NestLoop => in_fields!(pg_sys::Join: joinqual),
                NodeTag::T_HashJoin => in_fields!(pg_sys::Join: joinqual) || in_fields!(pg_sys::HashJoin: hashclauses),
                NodeTag::T_MergeJoin => {
                    in_fields!(pg_sys::Join: joinqual) || in_fields!(pg_sys::MergeJoin: mergeclauses)
                }
                NodeTag::T_WindowAgg => in_fields!(pg_sys::WindowAgg: startOffset, endOffset, runCondition),
                NodeTag::T_Limit => in_fields!(pg_sys::Limit: limitOffset, limitCount),
                NodeTag::T_CustomScan if (*nodes::cast::<pg_sys::CustomScan>(plan)).custom_plans.is_null() => {
                    in_fields!(pg_sys::CustomScan: custom_exprs, custom_scan_tlist)
                }
                _ => true,
            };
            in_own_fields || in_fields!(pg_sys::Plan: targetlist, qual)
        }
    }
}
