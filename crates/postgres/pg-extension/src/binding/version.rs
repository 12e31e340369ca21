//! Names that are functions in some versions of PostgreSQL and macros in others.

#[cfg(since_16)]
pub use super::pg_sys::{
    expression_tree_mutator_impl as expression_tree_mutator, expression_tree_walker_impl as expression_tree_walker,
    planstate_tree_walker_impl as planstate_tree_walker,
};
#[cfg(not(since_16))]
pub use walkers::*;

/// The headers of 15 declare the callbacks without their parameters.
#[cfg(not(since_16))]
#[allow(clashing_extern_declarations)]
mod walkers {
    use std::ffi::c_void;

    use crate::binding::declare::function;
    use crate::binding::pg_sys::{Node, PlanState};

    type Callback<T, R> = Option<unsafe extern "C-unwind" fn(*mut T, *mut c_void) -> R>;

    function! { fn expression_tree_mutator(node: *mut Node, mutator: Callback<Node, *mut Node>, context: *mut c_void) -> *mut Node }
    function! { fn expression_tree_walker(node: *mut Node, walker: Callback<Node, bool>, context: *mut c_void) -> bool }
    function! { fn planstate_tree_walker(node: *mut PlanState, walker: Callback<PlanState, bool>, context: *mut c_void) -> bool }
}
