//! The columns of an aggregation's steps (compare PostgreSQL 15, `make_partial_grouping_target`).

use std::ffi::c_void;
use std::ptr::null_mut;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{
    self, AggSplit, Aggref, Index, List, Node, NodeTag, PathTarget, PlannerInfo, RelOptInfo, RelOptKind,
    SortGroupClause, TargetEntry,
};
use crate::query::node::allocate;
use crate::query::translate::Obstacle;
use crate::server::{lists, nodes};
use crate::version::planner;

/// A grouping key. Its clause has the label by which a target marks it.
#[derive(Clone, Copy)]
pub struct Key {
    pub expression: *mut Node,
    pub clause: *mut SortGroupClause,
}

/// What a query's final aggregation needs of its input. The pointers are the planner's.
#[derive(Default)]
pub struct Needs {
    pub keys: Vec<Key>,
    /// The aggregates in their partial form, without those that have `DISTINCT`.
    pub aggregates: Vec<*mut Node>,
    /// Those that have it.
    pub distinct: Vec<*mut Aggref>,
    /// The columns outside keys and aggregates, which depend on a primary key among the keys.
    pub dependent: Vec<*mut Node>,
    /// A label that the query does not use, like all later ones.
    next_label: Index,
}

/// A partial aggregation.
pub struct Partial {
    /// The `SortGroupClause` of each key.
    pub clauses: *mut List,
    /// The keys, and the columns that the aggregates read.
    pub input: *mut PathTarget,
    /// The keys, and then the aggregates.
    pub output: *mut PathTarget,
    /// Expressions of one key each. The evaluator groups by these instead, and returns any of a group's values for that key.
    pub coarser_keys: *mut List,
}

impl Needs {
    /// # Safety
    /// The target and `HAVING` condition must be those of the grouping of `input` that `root` is planning.
    pub unsafe fn of(
        root: *mut PlannerInfo,
        input: &RelOptInfo,
        grouped: &PathTarget,
        having: *mut Node,
    ) -> Result<Needs, Obstacle> {
        // SAFETY: see above. A target that has labels has one for each column.
        unsafe {
            let mut needs = Needs::default();
            for entry in lists::pointers::<TargetEntry>((*root).processed_tlist) {
                needs.next_label = needs.next_label.max((*entry).ressortgroupref + 1);
            }
            for clause in lists::pointers::<SortGroupClause>((*(*root).parse).groupClause) {
                let has_label = |&(at, _): &(usize, _)| {
                    !grouped.sortgrouprefs.is_null() && *grouped.sortgrouprefs.add(at) == (*clause).tleSortGroupRef
                };
                let expression = match lists::pointers(grouped.exprs).into_iter().enumerate().find(has_label) {
                    Some((_, column)) => column,
                    // From 16 on, the planner may leave out a key that is constant or follows from the others.
                    None if input.reloptkind != RelOptKind::RELOPT_OTHER_MEMBER_REL => {
                        pg_sys::get_sortgroupclause_expr(clause, (*root).processed_tlist)
                    }
                    None => return Err(Obstacle::Other("a partition lacks a redundant grouping key")),
                };
                needs.keys.push(Key { expression, clause });
            }
            for expressions in [grouped.exprs.cast(), having] {
                collect(expressions, (&raw mut needs).cast());
            }
            Ok(needs)
        }
    }

    /// A further key with the default equality of its type, which must have one that can be hashed.
    ///
    /// # Safety
    /// The expression must belong to the same query.
    pub unsafe fn new_key(&mut self, expression: *mut Node) -> Key {
        let mut clause = SortGroupClause {
            type_: NodeTag::T_SortGroupClause,
            tleSortGroupRef: self.next_label.max(1),
            ..SortGroupClause::default()
        };
        self.next_label = clause.tleSortGroupRef + 1;
        let SortGroupClause {
            sortop, eqop, hashable, ..
        } = &mut clause;
        // SAFETY: see above.
        unsafe {
            pg_sys::get_sort_group_operators(
                pg_sys::exprType(expression),
                false,
                true,
                false,
                sortop,
                eqop,
                null_mut(),
                hashable,
            )
        };
        Key {
            expression,
            clause: allocate(clause),
        }
    }
}

impl Partial {
    /// # Safety
    /// The keys and the aggregates must belong to the query that `root` is planning.
    pub unsafe fn new(root: *mut PlannerInfo, keys: &[Key], aggregates: &[*mut Node]) -> Partial {
        // SAFETY: see above.
        unsafe {
            Partial {
                clauses: lists::from_pointers(keys.iter().map(|key| key.clause)),
                input: target(root, keys, &columns(aggregates.iter().copied())),
                output: target(root, keys, aggregates),
                coarser_keys: null_mut(),
            }
        }
    }

    /// The same in terms of the columns of `table`, which is `ancestor` or one of its descendants.
    ///
    /// # Safety
    /// The arguments must belong to the query that `root` is planning.
    pub unsafe fn inherited(
        &self,
        root: *mut PlannerInfo,
        ancestor: *mut RelOptInfo,
        table: *mut RelOptInfo,
    ) -> Partial {
        // SAFETY: see above.
        unsafe {
            let adapt = |list| {
                if table == ancestor {
                    list
                } else {
                    planner::for_descendant(root, list, ancestor, table)
                }
            };
            let [input, output] = [self.input, self.output].map(|target| {
                let copy = pg_sys::copy_pathtarget(target);
                (*copy).exprs = adapt((*copy).exprs);
                copy
            });
            Partial {
                input,
                output,
                coarser_keys: adapt(self.coarser_keys),
                clauses: self.clauses,
            }
        }
    }
}

/// The labeled keys, and then those of the other columns that are not among them.
///
/// # Safety
/// The expressions must belong to the query that `root` is planning.
pub unsafe fn target(root: *mut PlannerInfo, keys: &[Key], others: &[*mut Node]) -> *mut PathTarget {
    // SAFETY: see above.
    unsafe {
        let target = pg_sys::create_empty_pathtarget();
        for key in keys {
            pg_sys::add_column_to_pathtarget(target, key.expression.cast(), (*key.clause).tleSortGroupRef);
        }
        for &other in others {
            pg_sys::add_new_column_to_pathtarget(target, other.cast());
        }
        pg_sys::set_pathtarget_cost_width(root, target)
    }
}

/// The distinct columns and placeholders in expressions, also within their aggregates.
///
/// # Safety
/// The expressions must be valid.
pub unsafe fn columns(expressions: impl IntoIterator<Item = *mut Node>) -> Vec<*mut Node> {
    let flags = pg_sys::PVC_RECURSE_AGGREGATES | pg_sys::PVC_INCLUDE_PLACEHOLDERS;
    // SAFETY: see above.
    unsafe {
        let all = pg_sys::pull_var_clause(lists::from_pointers(expressions).cast(), flags as i32);
        lists::pointers(pg_sys::list_concat_unique(null_mut(), all))
    }
}

/// Whether a list has an equal expression.
///
/// # Safety
/// The expressions must be valid.
pub unsafe fn contains<T>(list: &[*mut T], wanted: *mut Node) -> bool {
    // SAFETY: see above.
    list.iter()
        .any(|known| unsafe { pg_sys::equal(known.cast(), wanted.cast()) })
}

/// What `count(DISTINCT …)` counts. Its `FILTER` turns the other rows' values into NULL.
///
/// # Safety
/// The call must have one argument.
pub unsafe fn counted_value(call: &Aggref) -> *mut Node {
    // SAFETY: see above.
    unsafe {
        let value = (*lists::pointers::<TargetEntry>(call.args)[0]).expr;
        if call.aggfilter.is_null() {
            return value.cast();
        }
        let node = |type_| pg_sys::Expr { type_ };
        let (casetype, casecollid) = (pg_sys::exprType(value.cast()), pg_sys::exprCollation(value.cast()));
        let arm = allocate(pg_sys::CaseWhen {
            xpr: node(NodeTag::T_CaseWhen),
            expr: call.aggfilter,
            result: value,
            ..Default::default()
        });
        let case = pg_sys::CaseExpr {
            xpr: node(NodeTag::T_CaseExpr),
            casetype,
            casecollid,
            args: lists::from_pointers([arm]),
            defresult: pg_sys::makeNullConst(casetype, pg_sys::exprTypmod(value.cast()), casecollid).cast(),
            ..Default::default()
        };
        allocate(case).cast()
    }
}

/// A tree walker that adds an expression's aggregates and dependent columns to a [`Needs`].
#[pg_guard]
unsafe extern "C-unwind" fn collect(node: *mut Node, context: *mut c_void) -> bool {
    // SAFETY: the node is null or an expression. The context is not used after the recursion.
    unsafe {
        let needs = &mut *context.cast::<Needs>();
        if node.is_null() || needs.keys.iter().any(|key| contains(&[key.expression], node)) {
            return false;
        }
        match nodes::tag(node) {
            NodeTag::T_Var | NodeTag::T_PlaceHolderVar => needs.dependent.push(node),
            NodeTag::T_Aggref => {
                let call = pg_sys::copyObjectImpl(node.cast()).cast::<Aggref>();
                pg_sys::mark_partial_aggref(call, AggSplit::AGGSPLIT_INITIAL_SERIAL);
                match (*call).aggdistinct.is_null() {
                    true if !contains(&needs.aggregates, call.cast()) => needs.aggregates.push(call.cast()),
                    false if !contains(&needs.distinct, call.cast()) => needs.distinct.push(call),
                    _ => {}
                }
            }
            _ => return pg_sys::expression_tree_walker(node, Some(collect), context),
        }
        false
    }
}
