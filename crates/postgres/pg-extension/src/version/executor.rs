//! The executor's hook for fetches, and the keys of its hash tables.

use std::sync::OnceLock;

use crate::binding::pg_sys::{self, ExprState, HashState, NullableDatum, QueryDesc, ScanDirection};

/// Receives the statement and the number of rows that are fetched.
type Observer = unsafe fn(*mut QueryDesc, u64);

static RUN_HOOKS: OnceLock<(Observer, fn(), pg_sys::ExecutorRun_hook_type)> = OnceLock::new();

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn standard_ExecutorRun(
        query: *mut QueryDesc,
        direction: ScanDirection::Type,
        count: u64,
        #[cfg(not(since_18))] is_only_run: bool,
    );
}

/// Where a Hash node computes one of its keys.
pub struct HashKey {
    /// The node's pointer to the expression that evaluates the key.
    pub expression: *mut *mut ExprState,
    /// Where the key is after an evaluation whose result is not NULL, if that result is not the key itself.
    pub value: Option<*const NullableDatum>,
}

/// Sets `ExecutorRun_hook`. `after` is called when a run has succeeded, and raises no error.
pub fn observe_runs(observer: Observer, after: fn()) {
    RUN_HOOKS.get_or_init(|| {
        // SAFETY: a plain variable of this process.
        let previous = unsafe { (&raw mut pg_sys::ExecutorRun_hook).replace(Some(run)) };
        (observer, after, previous)
    });
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields.
unsafe extern "C-unwind" fn run(
    query: *mut QueryDesc,
    direction: ScanDirection::Type,
    count: u64,
    #[cfg(not(since_18))] is_only_run: bool,
) {
    let (observer, after, previous) = RUN_HOOKS.get().expect("the hook is installed");
    // SAFETY: the arguments are PostgreSQL's.
    unsafe {
        observer(query, count);
        previous.unwrap_or(standard_ExecutorRun)(
            query,
            direction,
            count,
            #[cfg(not(since_18))]
            is_only_run,
        );
    }
    after();
}

/// # Safety
/// The node's join must be initialized, and must have a key at this position.
#[cfg(not(since_18))]
pub unsafe fn hash_key(node: *mut HashState, position: usize) -> HashKey {
    // SAFETY: see above.
    let expression = unsafe { (*(*node).hashkeys).elements.add(position) }.cast();
    HashKey {
        expression,
        value: None,
    }
}

/// One expression computes the hash of all keys, and leaves each in the argument of its hash function (`ExecBuildHash32Expr`).
///
/// # Safety
/// The node's join must be initialized, and must have a key at this position.
#[cfg(since_18)]
pub unsafe fn hash_key(node: *mut HashState, position: usize) -> HashKey {
    use pg_sys::ExprEvalOp::*;
    // SAFETY: see above. A step's operation tells which member of its union is valid.
    unsafe {
        let hash = (*node).hash_expr;
        let steps = (0..(*hash).steps_len as usize).map(|index| (*hash).steps.add(index));
        let mut keys = steps.filter(|&step| {
            matches!(
                pg_sys::ExecEvalStepOp(hash, step),
                EEOP_HASHDATUM_FIRST
                    | EEOP_HASHDATUM_FIRST_STRICT
                    | EEOP_HASHDATUM_NEXT32
                    | EEOP_HASHDATUM_NEXT32_STRICT
            )
        });
        let step = keys.nth(position).expect("each key is hashed in one step");
        HashKey {
            expression: &raw mut (*node).hash_expr,
            value: Some((*(*step).d.hashdatum.fcinfo_data).args.as_ptr()),
        }
    }
}
