//! Follows the keys of a hash join down its outer side, to the scans that may drop rows for it.
//!
//! A node may lie on the way only if it handles each outer row on its own, keeps none over a rescan, and evaluates nothing for it that
//! could fail or have an effect. So no route passes a Sort, Materialize, Limit, Aggregate, Gather or Subquery Scan node.
//!
//! Every function here requires nodes of a plan whose executor has started.

use pg_scan::program::Expression;

use super::keys::Key;
use crate::binding::pg_sys::JoinType::{JOIN_ANTI, JOIN_INNER, JOIN_LEFT, JOIN_SEMI};
use crate::binding::pg_sys::{self, List, Node, NodeTag, Plan, PlanState, Var};
use crate::query::conditions;
use crate::server::{lists, nodes, plans};
use crate::version::planner;

/// A custom scan that supplies at least one key of a join.
pub struct Route {
    pub scan: *mut PlanState,
    /// Those keys in the join's order, each with its column.
    pub columns: Vec<(Key, Expression)>,
}

impl Route {
    /// The column that supplies this key.
    pub fn column(&self, key: Key) -> Option<Expression> {
        self.columns
            .iter()
            .find(|(own, _)| *own == key)
            .map(|(_, column)| column.clone())
    }
}

/// The routes from a join. There are none if it returns outer rows that have no match.
///
/// # Safety
/// The join's executor must have started.
pub unsafe fn from_join(join: *mut pg_sys::HashJoinState) -> Vec<Route> {
    let mut routes = Vec::new();
    // SAFETY: a hash join's clauses are operators, and `hashkeys` has their outer operands (`create_hashjoin_plan`).
    unsafe {
        let plan = &*(*join).js.ps.plan.cast::<pg_sys::HashJoin>();
        if planner::JOINS_OF_MATCHES.contains(&plan.join.jointype) && are_harmless(plan.hashkeys) {
            let clauses = lists::pointers::<pg_sys::OpExpr>(plan.hashclauses).into_iter();
            let keys = clauses.zip(lists::pointers(plan.hashkeys)).enumerate();
            let keys =
                keys.filter_map(|(position, (clause, outer))| Key::of(position, &*clause).zip(as_variable(outer)));
            descend((*join).js.ps.lefttree, &Vec::from_iter(keys), &mut routes);
        }
    }
    routes
}

/// `keys` has variables of the node's parent.
unsafe fn descend(node: *mut PlanState, keys: &[(Key, Var)], routes: &mut Vec<Route>) {
    // SAFETY: each node is cast to the type of its tag.
    unsafe {
        pg_sys::check_stack_depth();
        let plan = (*node).plan;
        let outputs = lists::pointers::<pg_sys::TargetEntry>((*plan).targetlist);
        let source = |&(key, variable): &(Key, Var)| {
            let output = *outputs.get(usize::try_from(variable.varattno - 1).ok()?)?;
            Some((key, as_variable((*output).expr.cast())?))
        };
        let keys = Vec::from_iter(
            keys.iter()
                .filter(|(_, variable)| variable.varno == pg_sys::OUTER_VAR)
                .filter_map(source),
        );
        if keys.is_empty() || !are_harmless((*plan).targetlist) {
            return;
        }
        match nodes::tag(plan) {
            NodeTag::T_CustomScan => {
                let columns = Vec::from_iter(
                    keys.iter()
                        .filter_map(|(key, column)| Some((*key, key.expression(column)?))),
                );
                if !columns.is_empty() {
                    routes.push(Route { scan: node, columns });
                }
            }
            NodeTag::T_Append => plans::appended(node)
                .iter()
                .for_each(|&input| descend(input, &keys, routes)),
            _ if passes_outer_rows(plan) => descend((*node).lefttree, &keys, routes),
            _ => {}
        }
    }
}

/// Whether dropping an outer row of this node only drops the rows that the node makes from it.
unsafe fn passes_outer_rows(plan: *mut Plan) -> bool {
    // SAFETY: the plan is cast to the type of its tag, and both kinds of join begin with a `Join`.
    unsafe {
        let is_plain_join = || {
            let join = &*plan.cast::<pg_sys::Join>();
            matches!(join.jointype, JOIN_INNER | JOIN_LEFT | JOIN_SEMI | JOIN_ANTI) && are_harmless(join.joinqual)
        };
        let passes = match nodes::tag(plan) {
            NodeTag::T_Result => !(*plan).lefttree.is_null(),
            NodeTag::T_HashJoin => {
                is_plain_join() && are_harmless((*nodes::cast::<pg_sys::HashJoin>(plan)).hashclauses)
            }
            NodeTag::T_NestLoop => {
                let parameters =
                    lists::pointers::<pg_sys::NestLoopParam>((*nodes::cast::<pg_sys::NestLoop>(plan)).nestParams);
                let parameters = Vec::from_iter(parameters.into_iter().map(|parameter| (*parameter).paramno));
                is_plain_join() && is_harmless_lookup((*plan).righttree, &parameters)
            }
            _ => false,
        };
        passes && are_harmless((*plan).qual)
    }
}

/// Whether the inner side of a nested loop, which runs for each outer row, only reads a table.
unsafe fn is_harmless_lookup(plan: *mut Plan, parameters: &[i32]) -> bool {
    // SAFETY: the plan is cast to the type of its tag, and Materialize and Memoize have a child.
    unsafe {
        let are_harmless = |expressions: *mut List| conditions::is_harmless(expressions.cast(), parameters);
        let only_reads = match nodes::tag(plan) {
            NodeTag::T_SeqScan => true,
            NodeTag::T_IndexScan => {
                let scan = &*nodes::cast::<pg_sys::IndexScan>(plan);
                scan.indexorderby.is_null() && are_harmless(scan.indexqualorig)
            }
            NodeTag::T_IndexOnlyScan => {
                let scan = &*nodes::cast::<pg_sys::IndexOnlyScan>(plan);
                scan.indexorderby.is_null() && are_harmless(scan.indexqual)
            }
            NodeTag::T_Material => is_harmless_lookup((*plan).lefttree, parameters),
            NodeTag::T_Memoize => {
                are_harmless((*nodes::cast::<pg_sys::Memoize>(plan)).param_exprs)
                    && is_harmless_lookup((*plan).lefttree, parameters)
            }
            _ => false,
        };
        only_reads && are_harmless((*plan).qual) && are_harmless((*plan).targetlist)
    }
}

unsafe fn are_harmless(expressions: *mut List) -> bool {
    // SAFETY: the list has a plan's expressions or target entries.
    unsafe { conditions::is_harmless(expressions.cast(), &[]) }
}

/// The variable that an expression returns unchanged.
unsafe fn as_variable(node: *mut Node) -> Option<Var> {
    // SAFETY: the node is cast to the type of its tag.
    unsafe {
        match nodes::tag(node) {
            NodeTag::T_Var => Some(*node.cast()),
            NodeTag::T_RelabelType => as_variable((*nodes::cast::<pg_sys::RelabelType>(node)).arg.cast()),
            _ => None,
        }
    }
}
