//! Bloom filters from PostgreSQL's own hash joins into the scans on their outer side.
//!
//! The planner knows nothing of them. Each process connects the joins and the scans of its plan when the executor has started.
//!
//! Invariants:
//! - A scan receives a filter only while the join's hash table is complete, and the filter has every key of that table.
//! - A join rebuilds its table only in a rescan, which reaches the scan before its next row. The scan then drops its filters.
//! - A filter only saves work: the join still tests every row that it receives.

mod collector;
mod keys;
mod route;

use std::cell::RefCell;
use std::ffi::c_void;
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicBool, Ordering};

use pg_scan::bloom::{BloomFilter, FILTERS_MAX};
use pg_scan::program::Expression;

use self::collector::Collector;
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, HashJoinState, NodeTag, ParallelContext, PlanState};
use crate::server::lists;

thread_local! {
    /// The scans whose executor is still starting. An error leaves dead entries, which the next statement removes.
    static STARTING: RefCell<Vec<Weak<Target>>> = const { RefCell::new(Vec::new()) };
}

/// Whether `STARTING` has entries. Statements without such a scan read nothing else.
static HAS_STARTING: AtomicBool = AtomicBool::new(false);

/// The Bloom filters of one scan. The default has none.
#[derive(Default)]
pub struct JoinFilters(Rc<Target>);

#[derive(Default)]
struct Target {
    scan: *mut PlanState,
    executor: *mut pg_sys::EState,
    joins: RefCell<Vec<Join>>,
}

/// A hash join above a scan.
struct Join {
    collector: Rc<Collector>,
    /// The collected keys, as columns of the scan's table.
    keys: Vec<Expression>,
}

impl JoinFilters {
    /// Offers a scan to the joins above it. Its evaluator must take all its conditions, so that no filter precedes one of them.
    ///
    /// # Safety
    /// `scan` must be in its `BeginCustomScan`. The result may be used only as long as its executor exists.
    pub unsafe fn new(scan: *mut pg_sys::CustomScanState) -> JoinFilters {
        let target = Rc::new(Target {
            scan: scan.cast(),
            // SAFETY: `ExecInitCustomScan` sets the executor before it calls the provider.
            executor: unsafe { (*scan).ss.ps.state },
            joins: RefCell::default(),
        });
        STARTING.with_borrow_mut(|targets| targets.push(Rc::downgrade(&target)));
        HAS_STARTING.store(true, Ordering::Relaxed);
        JoinFilters(target)
    }

    /// The `join_keys` of the scan's program.
    pub fn keys(&self) -> Vec<Vec<Expression>> {
        self.0.joins.borrow().iter().map(|join| join.keys.clone()).collect()
    }

    /// The number of joins.
    pub fn count(&self) -> usize {
        self.0.joins.borrow().len()
    }

    /// The filter of one join, which is valid until a rescan. The scan may ask only while it fetches a row.
    pub fn filter(&self, index: usize) -> Option<BloomFilter> {
        self.0.joins.borrow()[index].collector.filter()
    }

    /// Requests shared memory for the filters of Parallel Hash joins, in `EstimateDSMCustomScan`.
    pub fn estimate_shared(&self, context: &mut ParallelContext) {
        self.for_each_hosted(|collector| collector.estimate_shared(&mut context.estimator));
    }

    /// Allocates that memory.
    ///
    /// # Safety
    /// `contents` must belong to the context that the scan's `InitializeDSMCustomScan` has received.
    pub unsafe fn create_shared(&self, contents: *mut pg_sys::shm_toc) {
        // SAFETY: the scan and its joins are below the same Gather node, because no route passes one.
        self.for_each_hosted(|collector| unsafe { collector.create_shared(contents) });
    }

    /// Empties that memory, in `ReInitializeDSMCustomScan`.
    pub fn reset_shared(&self) {
        self.for_each_hosted(Collector::reset_shared);
    }

    /// Finds that memory in a worker.
    ///
    /// # Safety
    /// `contents` must be the argument of the scan's `InitializeWorkerCustomScan`.
    pub unsafe fn attach_shared(&self, contents: *mut pg_sys::shm_toc) {
        // SAFETY: a worker's joins all use its one segment.
        self.for_each_hosted(|collector| unsafe { collector.attach_shared(contents) });
    }

    /// PostgreSQL lets only custom scans add to a plan's shared memory, so one of a join's scans does it for the join.
    fn for_each_hosted(&self, action: impl FnMut(&Collector)) {
        let joins = self.0.joins.borrow();
        let collectors = joins.iter().map(|join| &*join.collector);
        collectors
            .filter(|collector| collector.accept_host(self.0.scan))
            .for_each(action);
    }
}

/// Whether [`connect`] has anything to do.
pub fn has_starting_scans() -> bool {
    HAS_STARTING.load(Ordering::Relaxed)
}

/// Connects the hash joins of a statement to its scans.
///
/// # Safety
/// The statement's executor must have started, and must not have run yet.
pub unsafe fn connect(query: &pg_sys::QueryDesc) {
    // Partition pruning can run another statement while this one starts.
    let (mut targets, others): (Vec<_>, Vec<_>) = STARTING
        .take()
        .iter()
        .filter_map(Weak::upgrade)
        .partition(|target| target.executor == query.estate);
    HAS_STARTING.store(!others.is_empty(), Ordering::Relaxed);
    STARTING.set(others.iter().map(Rc::downgrade).collect());
    targets.sort_by_key(|target| target.scan);
    // SAFETY: a started statement has a range table and a tree of states, and `find_joins` gets the context that it expects.
    unsafe {
        // The planner removes the node of a security barrier that has no work, so only the range table shows that there is one.
        let tables = lists::pointers::<pg_sys::RangeTblEntry>((*query.plannedstmt).rtable);
        if targets.is_empty() || tables.iter().any(|&table| (*table).security_barrier) {
            return;
        }
        let mut joins: Vec<*mut HashJoinState> = Vec::new();
        find_joins(query.planstate, (&raw mut joins).cast());
        for join in joins {
            connect_join(join, &targets);
        }
    }
}

/// Adds the hash joins of a tree to a `Vec<*mut HashJoinState>`, the lower ones first.
#[pg_guard]
unsafe extern "C-unwind" fn find_joins(node: *mut PlanState, joins: *mut c_void) -> bool {
    // SAFETY: the walker passes valid nodes and the context of `connect`, which is borrowed only after the recursion.
    unsafe {
        pg_sys::planstate_tree_walker(node, Some(find_joins), joins);
        let joins = &mut *joins.cast::<Vec<*mut HashJoinState>>();
        // The walker visits a subplan once for each reference to it.
        if (*node).type_ == NodeTag::T_HashJoinState && !joins.contains(&node.cast()) {
            joins.push(node.cast());
        }
    }
    false
}

/// The filter covers those of the join's keys that the first scan supplies. `targets` is sorted by scan.
unsafe fn connect_join(join: *mut HashJoinState, targets: &[Rc<Target>]) {
    let mut collector = None;
    // SAFETY: the join belongs to the started statement of `connect`.
    for route in unsafe { route::from_join(join) } {
        let Ok(index) = targets.binary_search_by_key(&route.scan, |target| target.scan) else {
            continue;
        };
        let mut joins = targets[index].joins.borrow_mut();
        if joins.len() == FILTERS_MAX {
            continue;
        }
        let (collector, collected) = collector.get_or_insert_with(|| {
            let keys = Vec::from_iter(route.columns.iter().map(|(key, _)| *key));
            // SAFETY: the keys are this join's, in its order, and it has not run yet.
            (unsafe { Collector::install(join, &keys) }, keys)
        });
        if let Some(keys) = collected.iter().map(|key| route.column(*key)).collect() {
            joins.push(Join {
                collector: Rc::clone(collector),
                keys,
            });
        }
    }
}
