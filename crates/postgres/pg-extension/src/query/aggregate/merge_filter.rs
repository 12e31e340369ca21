//! The groups that a merge need not return, because `HAVING` or the bound of a sort would remove them.
//!
//! Invariant: no expression that could fail or have an effect would have been evaluated for such a group.

use pg_scan::merge::Filter;
use pg_scan::program::{Comparison, Expression};
use pg_scan::value::{Decimal, Value};

use super::outputs;
use crate::binding::pg_sys::{self, Aggref, Node, NodeTag, OpExpr, PlanState, TargetEntry, Var};
use crate::query::conditions;
use crate::query::sort_bound::Sort;
use crate::query::translate::{self, Stage};
use crate::server::{lists, nodes};

/// The `Finalize Aggregate` above a merge, and the sort directly above that.
#[derive(Clone, Copy)]
pub struct Consumer {
    pub finalizer: *mut PlanState,
    pub sort: Option<Sort>,
}

impl Consumer {
    /// `state_index` finds the state of one of the merge's columns.
    ///
    /// # Safety
    /// The nodes must be fetching a row from the merge.
    pub unsafe fn filter(self, state_index: impl Fn(usize) -> Option<usize>) -> Filter {
        // SAFETY: see above. Each node is cast to the type of its tag.
        unsafe {
            // The one argument of a combining aggregate is a column of its input.
            let exact_state = |node: *mut Node| {
                use pg_sys::{F_COUNT_, F_COUNT_ANY, F_SUM_INT2, F_SUM_INT4, F_SUM_INT8, F_SUM_NUMERIC};
                let call = &*(nodes::tag(node) == NodeTag::T_Aggref).then_some(node.cast::<Aggref>())?;
                let is_exact = [F_COUNT_, F_COUNT_ANY, F_SUM_INT2, F_SUM_INT4, F_SUM_INT8, F_SUM_NUMERIC]
                    .contains(&call.aggfnoid.to_u32());
                let column = outputs::input(call).filter(|&column| is_exact && nodes::tag(column) == NodeTag::T_Var)?;
                state_index((*column.cast::<Var>()).varattno as usize - 1)
            };
            let plan = &*(*self.finalizer).plan;
            let having = lists::pointers::<Node>(plan.qual);
            let conditions = having.iter().map_while(|&condition| {
                let (left, comparison, right) = self.comparison(condition)?;
                Some((exact_state(left)?, comparison, right))
            });
            let conditions = Vec::from_iter(conditions);
            let is_harmless = |entry: *mut TargetEntry| {
                nodes::tag((*entry).expr) == NodeTag::T_Aggref || conditions::is_harmless(entry.cast(), &[])
            };
            let may_drop =
                conditions.len() == having.len() && lists::pointers(plan.targetlist).into_iter().all(is_harmless);
            let sort = self.sort.filter(|_| may_drop);
            let bound = sort.and_then(|sort| sort.bound(plan.targetlist));
            Filter::new(
                conditions,
                bound.and_then(|(bound, key)| Some((exact_state(key)?, bound))),
                sort.is_some_and(|sort| sort.has_further_keys()),
            )
        }
    }

    /// A comparison of something with an integer or a `numeric` that is known by now.
    unsafe fn comparison(self, condition: *mut Node) -> Option<(*mut Node, Comparison, Decimal)> {
        // SAFETY: the tag is checked before the cast, and a comparison has two operands.
        unsafe {
            let call = &*(nodes::tag(condition) == NodeTag::T_OpExpr).then_some(condition.cast::<OpExpr>())?;
            let comparison = translate::comparison(pg_sys::get_opcode(call.opno))?;
            let operands = lists::pointers::<Node>(call.args);
            let constant = match Stage::Execution((*self.finalizer).state).value(operands[1]).ok()? {
                Expression::Constant(Value::Numeric(constant), _) => constant,
                Expression::Constant(Value::Integer(constant), _) => Decimal {
                    unscaled: constant.into(),
                    scale: 0,
                },
                _ => return None,
            };
            Some((operands[0], comparison, constant))
        }
    }
}
