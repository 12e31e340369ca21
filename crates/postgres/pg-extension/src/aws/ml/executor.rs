//! Runs `Custom Scan (Model Batch)`, which reads rows ahead, announces their calls, and then returns them in order.
//!
//! The frames that run the child or an expression have no guard and no destructor, so that an error keeps all its fields.
//! Every function here requires a node from `create`.

use std::collections::VecDeque;
use std::ffi::{CStr, CString, c_int};
use std::ptr::null_mut;
use std::rc::Rc;
use std::sync::OnceLock;

use service_messages::config::{BATCH_BYTES_MAX, BATCH_ROWS_MAX, FIRST_BATCH_ROWS};

use super::call::{Call, Function};
use super::execution::Execution;
use crate::binding::pg_sys::{
    self, CustomScan, CustomScanState, FuncExpr, MinimalTuple, NullableDatum, PlanState, TupleTableSlot,
};
use crate::binding::{self, give_to_context, guarded, pg_guard};
use crate::query::node::{Methods, allocate};
use crate::query::rows::{expressions, slot};
use crate::server::lists;
use crate::server::values::Arguments;
use crate::version::tuples;

const NAME: &CStr = c"Model Batch";
/// The factor by which each batch may be larger than the previous one.
const GROWTH: usize = 10;

/// Installs `ExecutorRun_hook` in this process, which only a process with such a node needs.
static INSTALL_HOOK: OnceLock<fn()> = OnceLock::new();

pub(super) static PLAN_METHODS: Methods<pg_sys::CustomScanMethods> = Methods(pg_sys::CustomScanMethods {
    CustomName: NAME.as_ptr(),
    CreateCustomScanState: Some(create),
});

static METHODS: Methods<pg_sys::CustomExecMethods> = Methods(pg_sys::CustomExecMethods {
    CustomName: NAME.as_ptr(),
    BeginCustomScan: Some(begin),
    ExecCustomScan: Some(execute),
    EndCustomScan: Some(end),
    ReScanCustomScan: Some(rescan),
    MarkPosCustomScan: None,
    RestrPosCustomScan: None,
    EstimateDSMCustomScan: None,
    InitializeDSMCustomScan: None,
    ReInitializeDSMCustomScan: None,
    InitializeWorkerCustomScan: None,
    ShutdownCustomScan: None,
    ExplainCustomScan: Some(explain),
});

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn ExecInitNode(plan: *mut pg_sys::Plan, estate: *mut pg_sys::EState, flags: c_int) -> *mut PlanState;
    fn ExecReScan(node: *mut PlanState);
    fn ExecEndNode(node: *mut PlanState);
}

#[repr(C)]
struct BatchNode {
    base: CustomScanState,
    execution: Rc<Execution>,
    sites: Vec<CallSite>,
    /// The rows that were read and not yet returned, in the query's memory context.
    rows: VecDeque<MinimalTuple>,
    /// Holds the row whose values are in the scan slot.
    row_slot: *mut TupleTableSlot,
    next_rows_max: usize,
    is_exhausted: bool,
}

/// A call that each row makes.
struct CallSite {
    function: Function,
    arguments: Vec<*mut pg_sys::ExprState>,
    /// Receives the values of the arguments.
    information: pg_sys::FunctionCallInfo,
}

/// What a batch may still take.
struct Room {
    rows_max: usize,
    bytes: usize,
}

/// Lets parallel workers find the node by its name. Runs in the postmaster.
pub fn register(install_hook: fn()) {
    INSTALL_HOOK.get_or_init(|| install_hook);
    // SAFETY: the table is static.
    unsafe { pg_sys::RegisterCustomScanMethods(&PLAN_METHODS.0) }
}

/// The node is dropped with the query's memory context, since `end` does not run after an error.
#[pg_guard]
unsafe extern "C-unwind" fn create(_plan: *mut CustomScan) -> *mut pg_sys::Node {
    INSTALL_HOOK.get().expect("the node is registered")();
    let mut base = CustomScanState::default();
    base.ss.ps.type_ = pg_sys::NodeTag::T_CustomScanState;
    base.methods = &METHODS.0;
    // SAFETY: a plain variable of this process.
    let memory = unsafe { pg_sys::CurrentMemoryContext };
    let node = BatchNode {
        base,
        execution: Execution::find_or_create(memory),
        sites: Vec::new(),
        rows: VecDeque::new(),
        row_slot: null_mut(),
        next_rows_max: FIRST_BATCH_ROWS,
        is_exhausted: false,
    };
    // SAFETY: the current context exists.
    unsafe { give_to_context(memory, node) }.cast()
}

unsafe extern "C-unwind" fn begin(state: *mut CustomScanState, estate: *mut pg_sys::EState, flags: c_int) {
    // SAFETY: `ExecInitCustomScan` has made the scan slot, which has the child's columns. The plan's expressions are calls.
    unsafe {
        let (node, plan) = (state.cast::<BatchNode>(), (*state).ss.ps.plan);
        (*state).ss.ps.lefttree = ExecInitNode((*plan).lefttree, estate, flags);
        guarded(|| {
            let columns = (*(*state).ss.ss_ScanTupleSlot).tts_tupleDescriptor;
            (*node).row_slot = pg_sys::ExecInitExtraTupleSlot(estate, columns, &raw const pg_sys::TTSOpsMinimalTuple);
            let calls = lists::pointers((*plan.cast::<CustomScan>()).custom_exprs).into_iter();
            (*node).sites = calls.filter_map(|call| CallSite::new(call, state.cast())).collect();
        });
    }
}

impl CallSite {
    /// Returns `None` if the function has been replaced since it was planned.
    unsafe fn new(call: *mut FuncExpr, node: *mut PlanState) -> Option<CallSite> {
        // SAFETY: the structure is followed by room for its arguments, as `SizeForFunctionCallInfo` computes it.
        unsafe {
            let arguments = lists::pointers(pg_sys::ExecInitExprList((*call).args, node));
            let bytes = size_of::<pg_sys::FunctionCallInfoBaseData>() + arguments.len() * size_of::<NullableDatum>();
            let information: pg_sys::FunctionCallInfo = pg_sys::palloc0(bytes).cast();
            (*information).nargs = arguments.len() as i16;
            (*information).flinfo = allocate(pg_sys::FmgrInfo {
                fn_oid: (*call).funcid,
                fn_expr: call.cast(),
                ..Default::default()
            });
            Function::of((*call).funcid).map(|function| CallSite {
                function,
                arguments,
                information,
            })
        }
    }
}

/// This does not use `ExecScan`, which in EvalPlanQual takes a scan without a table for a join that rechecks its own rows.
unsafe extern "C-unwind" fn execute(state: *mut CustomScanState) -> *mut TupleTableSlot {
    // SAFETY: see the module. A row is freed when the next one replaces it in the slot.
    unsafe {
        let (node, scan_slot) = (state.cast::<BatchNode>(), (*state).ss.ss_ScanTupleSlot);
        loop {
            if (*node).rows.is_empty() {
                read_batch(node);
            }
            let Some(row) = (*node).rows.pop_front() else {
                return null_mut();
            };
            guarded(|| load(node, row, true));
            if expressions::passes(state.cast(), (*state).ss.ps.qual, scan_slot) {
                return expressions::project(state.cast(), scan_slot);
            }
        }
    }
}

unsafe fn read_batch(node: *mut BatchNode) {
    // SAFETY: see the module. The child is run as `ExecProcNode` does it, and never again after its last row.
    unsafe {
        let (state, execution) = (node.cast::<PlanState>(), &*(*node).execution);
        let demand = guarded(|| {
            pass_bound(node);
            execution.batch(state).open();
            execution.demand(state) as usize
        });
        let mut room = Room {
            rows_max: demand.clamp(1, (*node).next_rows_max),
            bytes: BATCH_BYTES_MAX,
        };
        (*node).next_rows_max = BATCH_ROWS_MAX.min(GROWTH * (*node).next_rows_max);
        let child = (*state).lefttree;
        while !(*node).is_exhausted && (*node).rows.len() < room.rows_max && 0 < room.bytes {
            if !(*child).chgParam.is_null() {
                ExecReScan(child);
            }
            let fetched = (*child).ExecProcNode.unwrap_unchecked()(child);
            if fetched.is_null() || u32::from((*fetched).tts_flags) & pg_sys::TTS_FLAG_EMPTY != 0 {
                (*node).is_exhausted = true;
                break;
            }
            let caller = pg_sys::MemoryContextSwitchTo((*(*state).state).es_query_cxt);
            let row = tuples::copy_row(fetched);
            pg_sys::MemoryContextSwitchTo(caller);
            (*node).rows.push_back(row);
            execution.batch(state).rows_count += 1;
            room.bytes = room.bytes.saturating_sub((*row).t_len as usize);
            if 0 < demand {
                guarded(|| load(node, row, false));
                announce(node, &mut room);
            }
        }
        execution.batch(state).close();
    }
}

/// Puts a row into the scan slot, which is virtual, and frees what was computed for the previous one.
unsafe fn load(node: *mut BatchNode, row: MinimalTuple, is_last_use: bool) {
    binding::check_for_interrupts();
    // SAFETY: both slots have the columns of the row.
    unsafe {
        let (source, target) = ((*node).row_slot, (*node).base.ss.ss_ScanTupleSlot);
        let (count, context) = (
            (*(*target).tts_tupleDescriptor).natts,
            (*node).base.ss.ps.ps_ExprContext,
        );
        pg_sys::MemoryContextReset((*context).ecxt_per_tuple_memory);
        slot::clear(target);
        pg_sys::ExecStoreMinimalTuple(row, source, is_last_use);
        if 0 < count {
            pg_sys::slot_getsomeattrs_int(source, count);
            (*target).tts_values.copy_from((*source).tts_values, count as usize);
            (*target).tts_isnull.copy_from((*source).tts_isnull, count as usize);
        }
        slot::mark_stored(target);
        (*context).ecxt_scantuple = target;
    }
}

/// Announces the calls of the row in the scan slot.
unsafe fn announce(node: *mut BatchNode, room: &mut Room) {
    // SAFETY: the arguments were compiled for this node, and each site has room for their values.
    unsafe {
        let (context, execution) = ((*node).base.ss.ps.ps_ExprContext, &*(*node).execution);
        let caller = pg_sys::MemoryContextSwitchTo((*context).ecxt_per_tuple_memory);
        for site in &(*node).sites {
            let values = (*site.information).args.as_mut_slice(site.arguments.len());
            for (&argument, NullableDatum { value, isnull }) in site.arguments.iter().zip(values) {
                *value = (*argument).evalfunc.unwrap_unchecked()(argument, context, isnull);
            }
            guarded(|| {
                if let Some(call) = Call::new(site.function, Arguments::of(site.information)) {
                    room.rows_max = room.rows_max.min(call.rows_max);
                    room.bytes = room.bytes.saturating_sub(call.bytes());
                    let answer = execution.known_answer(&call);
                    execution.batch(node.cast()).announce(call, answer);
                }
            });
        }
        pg_sys::MemoryContextSwitchTo(caller);
    }
}

/// Lets a sort below keep only the rows of a `LIMIT` above. PostgreSQL passes that bound only through its own nodes.
unsafe fn pass_bound(node: *mut BatchNode) {
    // SAFETY: a Limit node computes its bound before it fetches from its child or rescans it.
    unsafe {
        let (state, execution) = (node.cast::<PlanState>(), &*(*node).execution);
        if (*state).qual.is_null()
            && let Some(bound) = execution.consumers().and_then(|consumers| consumers.bound(state))
        {
            pg_sys::ExecSetTupleBound(bound, (*state).lefttree);
        }
    }
}

unsafe extern "C-unwind" fn rescan(state: *mut CustomScanState) {
    // SAFETY: the slot is cleared before the rows are freed. A child with changed parameters is rescanned at its next fetch.
    unsafe {
        let (node, child) = (state.cast::<BatchNode>(), (*state).ss.ps.lefttree);
        guarded(|| {
            slot::clear((*node).row_slot);
            (*node)
                .rows
                .drain(..)
                .for_each(|row| pg_sys::heap_free_minimal_tuple(row));
            (*node).is_exhausted = false;
            pass_bound(node);
        });
        if (*child).chgParam.is_null() {
            ExecReScan(child);
        }
    }
}

unsafe extern "C-unwind" fn end(state: *mut CustomScanState) {
    // SAFETY: `begin` has started the child.
    unsafe { ExecEndNode((*state).ss.ps.lefttree) }
}

#[pg_guard]
unsafe extern "C-unwind" fn explain(
    state: *mut CustomScanState,
    _ancestors: *mut pg_sys::List,
    output: *mut pg_sys::ExplainState,
) {
    // SAFETY: see the module. The output is PostgreSQL's own.
    unsafe {
        if (*output).analyze {
            let execution = &*(*state.cast::<BatchNode>()).execution;
            let summary = CString::new(execution.batch(state.cast()).summary((*output).timing)).expect("it has no NUL");
            pg_sys::ExplainPropertyText(c"Batch Processing".as_ptr(), summary.as_ptr(), output);
        }
    }
}
