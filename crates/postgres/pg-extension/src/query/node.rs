//! What the executor nodes for rows and for aggregates have in common: their memory, and their callbacks for parallel plans.

use std::ffi::{CStr, c_int, c_void};

use crate::binding::pg_sys::{
    self, CustomExecMethods, CustomScan, CustomScanState, EState, ParallelContext, TupleTableSlot,
};
use crate::binding::{give_to_context, pg_guard};
use crate::query::explain;
use crate::query::page_scan::{PageScan, Shared};
use crate::server::lists;

/// A table of callbacks that can be a `static`.
pub struct Methods<T>(pub T);

// SAFETY: the tables hold only the addresses of functions and of static names, and are never changed.
unsafe impl<T> Sync for Methods<T> {}

/// An executor node. `Node<()>` is a prefix of all others.
#[repr(C)]
pub struct Node<T> {
    pub base: CustomScanState,
    pub pages: PageScan,
    /// The real plan, while a parallel-aware copy stands in for it (see [`begin`]).
    serial_plan: Option<*mut pg_sys::Plan>,
    pub state: T,
}

impl<T> Node<T> {
    /// # Safety
    /// [`create`] must have made the node, with a state of this type unless that is `()`.
    #[inline]
    pub unsafe fn of<'a>(node: *mut CustomScanState) -> &'a mut Node<T> {
        // SAFETY: the caller vouches for the type.
        unsafe { &mut *node.cast() }
    }
}

/// Completes a node's own callbacks with the common ones.
pub const fn methods(
    name: &'static CStr,
    begin: unsafe extern "C-unwind" fn(*mut CustomScanState, *mut EState, c_int),
    execute: unsafe extern "C-unwind" fn(*mut CustomScanState) -> *mut TupleTableSlot,
    end: unsafe extern "C-unwind" fn(*mut CustomScanState),
    rescan: unsafe extern "C-unwind" fn(*mut CustomScanState),
) -> Methods<CustomExecMethods> {
    Methods(CustomExecMethods {
        CustomName: name.as_ptr(),
        BeginCustomScan: Some(begin),
        ExecCustomScan: Some(execute),
        EndCustomScan: Some(end),
        ReScanCustomScan: Some(rescan),
        MarkPosCustomScan: None,
        RestrPosCustomScan: None,
        EstimateDSMCustomScan: Some(shared_bytes),
        InitializeDSMCustomScan: Some(create_shared),
        ReInitializeDSMCustomScan: Some(share),
        InitializeWorkerCustomScan: Some(attach),
        ShutdownCustomScan: Some(shut_down),
        ExplainCustomScan: Some(show),
    })
}

/// Makes a node that is dropped with the current memory context, since `EndCustomScan` does not run after an error.
///
/// # Safety
/// The current memory context must be the query's, as it is in `CreateCustomScanState`.
pub unsafe fn create<T>(methods: &'static Methods<CustomExecMethods>, state: T) -> *mut pg_sys::Node {
    let node = Node {
        base: base(methods),
        pages: PageScan::default(),
        serial_plan: None,
        state,
    };
    // SAFETY: the current context exists.
    unsafe { give_to_context(pg_sys::CurrentMemoryContext, node) }.cast()
}

/// The beginning of a node with these callbacks.
pub fn base(methods: &'static Methods<CustomExecMethods>) -> CustomScanState {
    let mut base = CustomScanState::default();
    base.ss.ps.type_ = pg_sys::NodeTag::T_CustomScanState;
    base.methods = &methods.0;
    base
}

/// Whether any node is a custom scan with these callbacks.
///
/// # Safety
/// The node must exist.
pub unsafe fn has_methods(node: *mut pg_sys::PlanState, methods: &Methods<CustomExecMethods>) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        (*node).type_ == pg_sys::NodeTag::T_CustomScanState
            && std::ptr::eq((*node.cast::<CustomScanState>()).methods, &methods.0)
    }
}

/// The expressions of a target list.
///
/// # Safety
/// The list must consist of target entries.
pub unsafe fn expressions(targets: *mut pg_sys::List) -> Vec<*mut pg_sys::Node> {
    // SAFETY: see above.
    unsafe {
        Vec::from_iter(
            lists::pointers::<pg_sys::TargetEntry>(targets)
                .into_iter()
                .map(|entry| (*entry).expr.cast()),
        )
    }
}

/// Connects the node with its table.
///
/// Workers also run nodes that are not parallel aware, and `execParallel.c` gives those no shared memory. So that `EXPLAIN ANALYZE`
/// can count their pages, such a node passes for parallel aware until it is shut down.
///
/// # Safety
/// This must be called from `BeginCustomScan` of a node from [`create`], with a heap that the executor has opened.
pub unsafe fn begin(node: *mut CustomScanState, table: pg_sys::Relation) {
    // SAFETY: the node has its plan and its executor state. The plan may be cached, so only a copy is changed.
    unsafe {
        let this = Node::<()>::of(node);
        this.pages.begin(node.cast(), table);
        let (plan, estate) = (this.base.ss.ps.plan, &*this.base.ss.ps.state);
        let is_parallel = (*estate.es_plannedstmt).parallelModeNeeded || 0 <= pg_sys::ParallelWorkerNumber;
        let is_run = estate.es_top_eflags.cast_unsigned() & pg_sys::EXEC_FLAG_EXPLAIN_ONLY == 0;
        if estate.es_instrument != 0 && is_parallel && is_run && !(*plan).parallel_aware {
            let mut copy = *plan.cast::<CustomScan>();
            copy.scan.plan.parallel_aware = true;
            this.base.ss.ps.plan = allocate(copy).cast();
            this.serial_plan = Some(plan);
        }
    }
}

/// Moves one of PostgreSQL's structures into the current memory context.
pub fn allocate<T: Copy>(value: T) -> *mut T {
    const { assert!(align_of::<T>() <= pg_sys::MAXIMUM_ALIGNOF as usize) };
    // SAFETY: `palloc` returns aligned memory of this size, or raises an error.
    unsafe {
        let pointer = pg_sys::palloc(size_of::<T>()).cast::<T>();
        pointer.write(value);
        pointer
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn shared_bytes(node: *mut CustomScanState, context: *mut ParallelContext) -> usize {
    // SAFETY: only nodes from `create` have this callback, and the context is PostgreSQL's own.
    unsafe { Node::<()>::of(node).pages.joins.estimate_shared(&mut *context) };
    size_of::<Shared>()
}

#[pg_guard]
unsafe extern "C-unwind" fn create_shared(
    node: *mut CustomScanState,
    context: *mut ParallelContext,
    shared: *mut c_void,
) {
    // SAFETY: this is `InitializeDSMCustomScan` of a node from `create`.
    unsafe {
        Node::<()>::of(node).pages.joins.create_shared((*context).toc);
        share(node, context, shared);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn share(node: *mut CustomScanState, _context: *mut ParallelContext, shared: *mut c_void) {
    // SAFETY: the leader calls this before it launches workers, and shuts the node down before it unmaps the memory.
    unsafe {
        let node = Node::<()>::of(node);
        node.pages.joins.reset_shared();
        node.pages.share(shared.cast(), node.serial_plan.is_none());
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn attach(node: *mut CustomScanState, contents: *mut pg_sys::shm_toc, shared: *mut c_void) {
    // SAFETY: `share` has initialized the memory, which a worker maps until it exits.
    unsafe {
        let pages = &mut Node::<()>::of(node).pages;
        pages.joins.attach_shared(contents);
        pages.attach(shared.cast());
    }
}

/// PostgreSQL also calls this after each partial fetch from a portal, so the scan must be able to continue.
#[pg_guard]
unsafe extern "C-unwind" fn shut_down(node: *mut CustomScanState) {
    // SAFETY: only nodes from `create` have this callback.
    let node = unsafe { Node::<()>::of(node) };
    node.pages.detach();
    if let Some(plan) = node.serial_plan.take() {
        node.base.ss.ps.plan = plan;
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn show(
    node: *mut CustomScanState,
    _ancestors: *mut pg_sys::List,
    output: *mut pg_sys::ExplainState,
) {
    // SAFETY: only nodes from `create` have this callback, and the output is PostgreSQL's own.
    unsafe {
        let node = Node::<()>::of(node);
        explain::show(&node.base.ss.ps, node.pages.counts(), output);
    }
}
