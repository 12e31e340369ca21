//! What the batch nodes of one execution of a statement share.
//!
//! An execution is identified by its memory context, in which PostgreSQL also looks up the functions of its expressions. Nested
//! statements and EvalPlanQual have contexts of their own.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::batch::Batch;
use super::call::{Answer, Call};
use super::demand::{self, Consumers};
use crate::binding::pg_sys::{self, MemoryContext, PlanState};
use crate::server::process_local::ProcessLocal;

static EXECUTIONS: ProcessLocal<RefCell<BTreeMap<MemoryContext, Weak<Execution>>>> =
    ProcessLocal(RefCell::new(BTreeMap::new()));

/// The nodes own it, and are dropped with the memory context.
pub(super) struct Execution {
    memory: MemoryContext,
    batches: RefCell<BTreeMap<*mut PlanState, Batch>>,
    /// They are known from the first `ExecutorRun` on, which EvalPlanQual never calls.
    consumers: OnceCell<Consumers>,
    /// The rows that the current `ExecutorRun` returns at most. Zero means all.
    fetch_count: Cell<u64>,
}

/// Notes how many rows the caller fetches from a statement.
///
/// # Safety
/// The arguments must be those of `ExecutorRun`.
pub unsafe fn note_run(query: &pg_sys::QueryDesc, count: u64) {
    // SAFETY: the statement's executor has started.
    unsafe {
        if let Some(execution) = Execution::find((*query.estate).es_query_cxt) {
            execution.consumers.get_or_init(|| Consumers::of(query.planstate));
            execution.fetch_count.set(count);
        }
    }
}

impl Execution {
    pub fn find(memory: MemoryContext) -> Option<Rc<Execution>> {
        EXECUTIONS.with_borrow(|executions| executions.get(&memory)?.upgrade())
    }

    pub fn find_or_create(memory: MemoryContext) -> Rc<Execution> {
        Execution::find(memory).unwrap_or_else(|| {
            let execution = Rc::new(Execution {
                memory,
                batches: RefCell::default(),
                consumers: OnceCell::new(),
                fetch_count: Cell::new(0),
            });
            EXECUTIONS.with_borrow_mut(|executions| executions.insert(memory, Rc::downgrade(&execution)));
            execution
        })
    }

    pub fn batch(&self, node: *mut PlanState) -> RefMut<'_, Batch> {
        RefMut::map(self.batches.borrow_mut(), |batches| batches.entry(node).or_default())
    }

    pub fn consumers(&self) -> Option<&Consumers> {
        self.consumers.get()
    }

    pub fn known_answer(&self, call: &Call) -> Option<Answer> {
        self.batches
            .borrow()
            .values()
            .find_map(|batch| batch.known_answer(call))
    }

    /// The answer to a call that one of the nodes has announced.
    pub fn answer(&self, call: &Call) -> Option<Answer> {
        let send = || {
            self.batches
                .borrow_mut()
                .values_mut()
                .find_map(|batch| batch.send(call))
        };
        self.known_answer(call).or_else(send)
    }

    /// How many of a node's next rows are certain to be used.
    ///
    /// # Safety
    /// The node must belong to this execution, and its parent must be fetching a row from it.
    pub unsafe fn demand(&self, node: *mut PlanState) -> u64 {
        let batches = self.batches.borrow();
        let rows_read = |node| batches.get(&node).map(|batch| batch.rows_count as u64);
        // SAFETY: see above.
        unsafe {
            let at_root = match self.fetch_count.get() {
                0 => demand::ALL,
                count => count.saturating_sub((*(*node).state).es_processed),
            };
            self.consumers()
                .map_or(0, |consumers| consumers.demand(node, at_root, &rows_read))
        }
    }
}

impl Drop for Execution {
    fn drop(&mut self) {
        EXECUTIONS.with_borrow_mut(|executions| executions.remove(&self.memory));
    }
}
