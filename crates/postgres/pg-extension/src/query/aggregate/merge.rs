//! `Custom Scan (Parallel Query Merge)`, which returns all partial states of a group from one process, and in sequence.
//!
//! Its columns are the keys, the ordinary aggregates, and those with `DISTINCT`. Its input has the keys, the values that the latter
//! count, and the ordinary aggregates. The evaluators below pass their groups on directly, so only PostgreSQL's arrive as rows.

use std::cell::RefCell;
use std::ffi::{CStr, c_int, c_void};
use std::ptr::null_mut;
use std::rc::Rc;

use pg_scan::groups::{Field, Record, Records, Shape, State};
use pg_scan::merge::Merge;
use pg_scan::value::Type;

use super::datums;
use super::execution::{self, Receiver};
use super::files::{Shared, TemporaryFiles};
use super::merge_filter::Consumer;
use super::outputs::{self, Outputs};
use crate::binding::pg_sys::{
    self, Aggref, CustomExecMethods, CustomScan, CustomScanState, Datum, EState, NodeTag, ParallelContext, PlanState,
    TupleTableSlot,
};
use crate::binding::{guarded, pg_guard};
use crate::query::explain;
use crate::query::node::{self, Methods};
use crate::query::rows::slot;
use crate::query::sort_bound::Sort;
use crate::server::{lists, nodes};
use crate::version::tuples;

pub const NAME: &CStr = c"Parallel Query Merge";

static METHODS: Methods<CustomExecMethods> = Methods(CustomExecMethods {
    CustomName: NAME.as_ptr(),
    BeginCustomScan: Some(begin),
    ExecCustomScan: Some(next_row),
    EndCustomScan: Some(end),
    ReScanCustomScan: Some(rescan),
    MarkPosCustomScan: None,
    RestrPosCustomScan: None,
    EstimateDSMCustomScan: Some(shared_bytes),
    InitializeDSMCustomScan: Some(share),
    ReInitializeDSMCustomScan: Some(reset_shared),
    InitializeWorkerCustomScan: Some(attach),
    ShutdownCustomScan: Some(shut_down),
    ExplainCustomScan: Some(show),
});

#[repr(C)]
#[derive(Default)]
struct MergeNode {
    base: CustomScanState,
    input: *mut PlanState,
    consumer: Option<Consumer>,
    /// The keys and the ordinary aggregates, and how many of each there are.
    outputs: Outputs,
    keys_count: usize,
    aggregates_count: usize,
    /// The types of the counted values.
    distinct: Vec<Type>,
    work: Rc<RefCell<Work>>,
    phase: Phase,
    /// The merged groups that are being returned.
    shape: Shape,
    records: Records,
    position: usize,
}

#[derive(Default, Clone, Copy, PartialEq)]
enum Phase {
    #[default]
    Unstarted,
    Collecting,
    Returning,
    Finished,
}

#[derive(Default)]
struct Work {
    merge: Option<Merge>,
    files: TemporaryFiles,
}

impl Receiver for RefCell<Work> {
    fn receive(&self, records: &Records, shape: &Shape) {
        let Work { merge, files } = &mut *self.borrow_mut();
        merge
            .as_mut()
            .expect("the merge reads its input")
            .add(records, shape, files);
    }
}

/// `CreateCustomScanState`.
#[pg_guard]
pub unsafe extern "C-unwind" fn create(_plan: *mut CustomScan) -> *mut pg_sys::Node {
    let node = MergeNode {
        base: node::base(&METHODS),
        ..MergeNode::default()
    };
    // SAFETY: the executor initializes its nodes in the query's memory context.
    unsafe { crate::binding::give_to_context(pg_sys::CurrentMemoryContext, node) }.cast()
}

/// Tells an Aggregate node's input which nodes read it, if that input is a merge.
///
/// # Safety
/// The node must have been initialized, and must be the sort's input.
pub unsafe fn set_consumer(finalizer: *mut PlanState, sort: Option<Sort>) {
    // SAFETY: see above.
    unsafe {
        if node::has_methods((*finalizer).lefttree, &METHODS) {
            of((*finalizer).lefttree.cast()).consumer = Some(Consumer { finalizer, sort });
        }
    }
}

/// # Safety
/// The node must come from [`create`].
unsafe fn of<'a>(node: *mut CustomScanState) -> &'a mut MergeNode {
    // SAFETY: see above.
    unsafe { &mut *node.cast() }
}

#[pg_guard]
unsafe extern "C-unwind" fn begin(node: *mut CustomScanState, execution: *mut EState, flags: c_int) {
    // SAFETY: the node comes from `create`, and its plan has the columns that the module describes.
    unsafe {
        let (plan, this) = (&*(*node).ss.ps.plan.cast::<CustomScan>(), of(node));
        let is_aggregate = |column: &*mut pg_sys::Node| nodes::tag(*column) == NodeTag::T_Aggref;
        let (distinct, columns): (Vec<_>, Vec<_>) = (node::expressions(plan.custom_scan_tlist).into_iter())
            .partition(|column| is_aggregate(column) && !(*column.cast::<Aggref>()).aggdistinct.is_null());
        let type_of = |call: *mut pg_sys::Node| outputs::type_of(outputs::input(&*call.cast())?).ok();
        this.distinct = distinct
            .into_iter()
            .map(type_of)
            .collect::<Option<_>>()
            .expect("the planner has accepted the values");
        this.outputs = Outputs::new(&columns, &[])
            .ok()
            .expect("the planner has accepted the columns");
        this.aggregates_count = columns.iter().filter(|column| is_aggregate(column)).count();
        this.keys_count = columns.len() - this.aggregates_count;
        this.work.borrow_mut().files.memory = (*execution).es_query_cxt;
        this.input = pg_sys::ExecInitNode(lists::pointers(plan.custom_plans)[0], execution, flags);
        this.base.custom_ps = lists::from_pointers([this.input]);
        execution::set_receiver(this.input, &(this.work.clone() as _));
        Sort::request();
    }
}

/// This frame has no guard and no destructor, so that an error of the input keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn next_row(node: *mut CustomScanState) -> *mut TupleTableSlot {
    // SAFETY: the node has begun.
    unsafe {
        let this = of(node);
        if this.phase == Phase::Unstarted {
            guarded(|| this.start());
        }
        while this.phase == Phase::Collecting {
            let row = (*this.input).ExecProcNode.map_or(null_mut(), |next| next(this.input));
            match row.is_null() || u32::from((*row).tts_flags) & pg_sys::TTS_FLAG_EMPTY != 0 {
                true => this.phase = Phase::Returning,
                false => guarded(|| this.add_row(row)),
            }
        }
        guarded(|| this.next_group())
    }
}

impl MergeNode {
    unsafe fn start(&mut self) {
        // SAFETY: the executor runs the node, and its input has not run since its last rescan.
        unsafe {
            let memory_bytes = pg_sys::get_hash_memory_limit() / 4 * 3;
            let mut merge = Merge::new(
                self.outputs.shape(self.distinct.clone()),
                self.distinct.len(),
                memory_bytes,
            );
            if let Some(consumer) = self.consumer {
                merge.set_filter(consumer.filter(|column| {
                    match column.checked_sub(self.keys_count + self.aggregates_count) {
                        Some(distinct) => Some(distinct),
                        None => Some(self.distinct.len() + self.outputs.state_index(column)?),
                    }
                }));
            }
            self.shape = merge.output().clone();
            let mut work = self.work.borrow_mut();
            work.merge = Some(merge);
            self.phase = if work.files.join() {
                Phase::Collecting
            } else {
                Phase::Returning
            };
        }
    }

    unsafe fn add_row(&mut self, row: *mut TupleTableSlot) {
        // SAFETY: the row has the input's columns, whose states are passed by value or are varlenas. Detoasted values live in memory
        // that the next row reuses.
        unsafe {
            let columns = tuples::columns((*row).tts_tupleDescriptor);
            if ((*row).tts_nvalid as usize) < columns.len() {
                pg_sys::slot_getsomeattrs_int(row, columns.len() as c_int);
            }
            let previous = slot::enter_row_memory(&self.base.ss.ps);
            let datum = |at: usize| (!*(*row).tts_isnull.add(at)).then(|| *(*row).tts_values.add(at));
            let types = self.shape.keys().iter().chain(&self.distinct);
            let keys = Vec::from_iter(types.enumerate().map(|(at, of)| datums::field(datum(at), *of)));
            let states = (keys.len()..columns.len())
                .map(|at| datums::field(datum(at), if columns[at].attbyval { Type::Int8 } else { Type::Text }));
            let states = Vec::from_iter(states);
            pg_sys::MemoryContextSwitchTo(previous);
            let Work { merge, files } = &mut *self.work.borrow_mut();
            merge
                .as_mut()
                .expect("the merge reads its input")
                .add_foreign(&keys, &states, files);
        }
    }

    unsafe fn next_group(&mut self) -> *mut TupleTableSlot {
        crate::binding::check_for_interrupts();
        while self.phase == Phase::Returning {
            let mut position = self.position;
            if let Some(record) = self.records.next(&mut position, &self.shape) {
                self.position = position;
                // SAFETY: the node has begun, and gets a datum for each of its columns.
                return unsafe { slot::store_with(&self.base.ss.ps, |store| self.datums(record, store)) };
            }
            (self.records, self.position) = Default::default();
            let next = {
                let Work { merge, files } = &mut *self.work.borrow_mut();
                let merge = merge.as_mut().expect("the merge has started");
                let next = merge.next(files);
                // SAFETY: the executor runs the node.
                if let Some(instrument) = unsafe { self.base.ss.ps.instrument.as_mut() } {
                    instrument.nfiltered2 += merge.take_removed_count() as f64;
                }
                next
            };
            match next {
                Some(records) => self.records = records,
                None => self.stop(Phase::Finished),
            }
        }
        null_mut()
    }

    #[inline]
    fn datums(&self, record: Record<'_>, store: &mut dyn FnMut(usize, Option<Datum>)) {
        let counts = self.keys_count + self.aggregates_count..;
        let Some(states) = record.foreign_states(self.aggregates_count) else {
            self.outputs.datums(record, self.distinct.len(), &mut *store);
            for (at, state) in counts.zip(record.states().take(self.distinct.len())) {
                store(at, datums::state(state, datums::StateForm::Count));
            }
            return;
        };
        let keys = record
            .fields()
            .zip(self.shape.keys())
            .map(|(key, of)| datums::value(key, *of));
        let states = states.map(|state| {
            datums::value(
                state,
                if matches!(state, Field::Bytes(_)) {
                    Type::Text
                } else {
                    Type::Int8
                },
            )
        });
        let counts = self
            .distinct
            .iter()
            .map(|_| datums::state(State::Count(0), datums::StateForm::Count));
        keys.chain(states)
            .chain(counts)
            .enumerate()
            .for_each(|(at, datum)| store(at, datum));
    }

    fn stop(&mut self, phase: Phase) {
        (self.phase, self.records, self.position) = (phase, Records::default(), 0);
        let mut work = self.work.borrow_mut();
        work.merge = None;
        work.files.close();
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn rescan(node: *mut CustomScanState) {
    // SAFETY: the node has begun. `ExecReScan` passes the changed parameters on only to the children that it knows.
    unsafe {
        let this = of(node);
        this.stop(Phase::Unstarted);
        if !this.base.ss.ps.chgParam.is_null() {
            pg_sys::UpdateChangedParamSet(this.input, this.base.ss.ps.chgParam);
        }
        pg_sys::ExecReScan(this.input);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn end(node: *mut CustomScanState) {
    // SAFETY: the node has begun.
    unsafe {
        of(node).stop(Phase::Finished);
        pg_sys::ExecEndNode(of(node).input);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn shared_bytes(_node: *mut CustomScanState, _context: *mut ParallelContext) -> usize {
    size_of::<Shared>()
}

#[pg_guard]
unsafe extern "C-unwind" fn share(node: *mut CustomScanState, context: *mut ParallelContext, shared: *mut c_void) {
    // SAFETY: the leader shuts the node down before it unmaps the memory. Without a segment, there are no workers.
    unsafe {
        if !(*context).seg.is_null() {
            of(node).work.borrow_mut().files.share(shared.cast(), (*context).seg);
        }
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn reset_shared(
    node: *mut CustomScanState,
    _context: *mut ParallelContext,
    _shared: *mut c_void,
) {
    // SAFETY: only nodes from `create` have this callback.
    unsafe { of(node) }.work.borrow_mut().files.reset_shared();
}

#[pg_guard]
unsafe extern "C-unwind" fn attach(node: *mut CustomScanState, _contents: *mut pg_sys::shm_toc, shared: *mut c_void) {
    // SAFETY: `share` has initialized the memory, which a worker maps until it exits.
    unsafe { of(node).work.borrow_mut().files.attach(shared.cast()) };
}

/// PostgreSQL also calls this after each partial fetch from a portal, but a plan that is fetched in that way shares nothing.
#[pg_guard]
unsafe extern "C-unwind" fn shut_down(node: *mut CustomScanState) {
    // SAFETY: only nodes from `create` have this callback.
    let this = unsafe { of(node) };
    if this.work.borrow_mut().files.shared.take().is_some() {
        this.stop(Phase::Finished);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn show(
    node: *mut CustomScanState,
    _ancestors: *mut pg_sys::List,
    output: *mut pg_sys::ExplainState,
) {
    // SAFETY: PostgreSQL is explaining this node.
    unsafe { explain::show_removed(&(*node).ss.ps, c"Groups Removed by Filter or Limit", output) };
}
