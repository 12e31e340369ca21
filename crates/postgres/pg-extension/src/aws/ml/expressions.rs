//! Finds the calls of models in expressions.
//!
//! Every function here takes an expression, a target entry or a list of those, which may be null.

use std::ffi::c_void;

use super::call::Function;
use crate::binding::pg_sys::{self, FuncExpr, List, Node, NodeTag, Plan};
use crate::binding::{self, pg_guard, pg_guard_ffi_boundary};
use crate::server::{lists, nodes};

/// Returns the replacement of a node, or `None` to copy the node and visit its operands.
type Replace<'a> = &'a mut dyn FnMut(*mut Node) -> Option<*mut Node>;

/// Whether the node itself is the call of a model.
pub unsafe fn is_call(node: *mut Node) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        binding::is_a(node, NodeTag::T_FuncExpr) && Function::of((*nodes::cast::<FuncExpr>(node)).funcid).is_some()
    }
}

/// The outermost nodes that match.
pub unsafe fn find(node: *mut Node, matches: &dyn Fn(*mut Node) -> bool) -> Vec<*mut Node> {
    // SAFETY: see the module.
    unsafe { search(node, matches, operands) }
}

pub unsafe fn contains(node: *mut Node, matches: &dyn Fn(*mut Node) -> bool) -> bool {
    // SAFETY: see the module.
    unsafe { !find(node, matches).is_empty() }
}

/// Whether a matching node is evaluated whenever the expression is.
pub unsafe fn always_evaluates(node: *mut Node, matches: &dyn Fn(*mut Node) -> bool) -> bool {
    // SAFETY: see the module.
    unsafe { !search(node, matches, certain_operands).is_empty() }
}

/// The outermost acceptable calls that are made whenever the expression is evaluated.
pub unsafe fn certain_calls(node: *mut Node, accepts_arguments: &dyn Fn(*mut Node) -> bool) -> Vec<*mut Node> {
    // SAFETY: a call is a `FuncExpr`.
    unsafe {
        let matches = |node| is_call(node) && accepts_arguments((*nodes::cast::<FuncExpr>(node)).args.cast());
        search(node, &matches, certain_operands)
    }
}

/// Copies an expression with some nodes replaced.
pub unsafe fn replace(node: *mut Node, mut replacement: Replace) -> *mut Node {
    // SAFETY: `mutate` gets the context that it expects, and raises errors as PostgreSQL does.
    unsafe { pg_guard_ffi_boundary(|| mutate(node, (&raw mut replacement).cast())) }
}

/// The list of functions, if the inner side of a join is a scan of functions.
pub unsafe fn scanned_functions(inner: *mut Plan) -> Option<*mut Node> {
    // SAFETY: the plan is cast to the type of its tag, and Memoize has a child.
    unsafe {
        match nodes::tag(inner) {
            NodeTag::T_Memoize => scanned_functions((*inner).lefttree),
            NodeTag::T_FunctionScan => Some((*nodes::cast::<pg_sys::FunctionScan>(inner)).functions.cast()),
            _ => None,
        }
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn mutate(node: *mut Node, context: *mut c_void) -> *mut Node {
    if node.is_null() {
        return node;
    }
    // SAFETY: the context is that of `replace`. PostgreSQL 15 declares the callback without its parameters.
    unsafe {
        (*context.cast::<Replace>())(node)
            .unwrap_or_else(|| pg_sys::expression_tree_mutator(node, Some(mutate), context))
    }
}

unsafe fn search(
    root: *mut Node,
    matches: &dyn Fn(*mut Node) -> bool,
    below: unsafe fn(*mut Node) -> Vec<*mut Node>,
) -> Vec<*mut Node> {
    let (mut found, mut unvisited) = (Vec::new(), vec![root]);
    while let Some(node) = unvisited.pop() {
        if node.is_null() {
            continue;
        }
        if matches(node) {
            found.push(node);
        } else {
            // SAFETY: see the module.
            unvisited.extend(unsafe { below(node) }.into_iter().rev());
        }
    }
    found
}

unsafe fn operands(node: *mut Node) -> Vec<*mut Node> {
    unsafe extern "C-unwind" fn add(operand: *mut Node, all: *mut c_void) -> bool {
        // SAFETY: the context is the vector below.
        unsafe { (*all.cast::<Vec<*mut Node>>()).push(operand) };
        false
    }
    let mut all = Vec::<*mut Node>::new();
    // SAFETY: see the module.
    unsafe { pg_sys::expression_tree_walker(node, Some(add), (&raw mut all).cast()) };
    all
}

/// The operands that are evaluated whenever the node is (`ExecInitExprRec` in PostgreSQL 15).
unsafe fn certain_operands(node: *mut Node) -> Vec<*mut Node> {
    // SAFETY: the node is cast to the type of its tag, and none of these lists is empty.
    unsafe {
        let first = |list: *mut List| lists::pointers::<Node>(list)[0];
        match nodes::tag(node) {
            NodeTag::T_List
            | NodeTag::T_TargetEntry
            | NodeTag::T_RangeTblFunction
            | NodeTag::T_FuncExpr
            | NodeTag::T_OpExpr
            | NodeTag::T_DistinctExpr
            | NodeTag::T_NullIfExpr
            | NodeTag::T_ScalarArrayOpExpr
            | NodeTag::T_MinMaxExpr
            | NodeTag::T_ArrayExpr
            | NodeTag::T_RowExpr
            | NodeTag::T_FieldSelect
            | NodeTag::T_RelabelType
            | NodeTag::T_CoerceViaIO
            | NodeTag::T_CoerceToDomain
            | NodeTag::T_NullTest
            | NodeTag::T_BooleanTest => operands(node),
            NodeTag::T_BoolExpr => vec![first((*nodes::cast::<pg_sys::BoolExpr>(node)).args)],
            NodeTag::T_CoalesceExpr => vec![first((*nodes::cast::<pg_sys::CoalesceExpr>(node)).args)],
            NodeTag::T_ArrayCoerceExpr => vec![(*nodes::cast::<pg_sys::ArrayCoerceExpr>(node)).arg.cast()],
            NodeTag::T_SubscriptingRef => vec![(*nodes::cast::<pg_sys::SubscriptingRef>(node)).refexpr.cast()],
            NodeTag::T_CaseExpr => match &*nodes::cast::<pg_sys::CaseExpr>(node) {
                case if case.arg.is_null() => vec![(*first(case.args).cast::<pg_sys::CaseWhen>()).expr.cast()],
                case => vec![case.arg.cast()],
            },
            _ => Vec::new(),
        }
    }
}
