//! The custom paths and their plan nodes.
//!
//! A scan's `custom_scan_tlist` has the keys and aggregates, and then its coarser keys. The `Seq Scan` below it has the conditions.

use std::collections::BTreeSet;
use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{execution, merge};
use crate::binding::pg_guard;
use crate::binding::pg_sys::{
    self, AggSplit, Aggref, CustomPath, CustomPathMethods, CustomScan, CustomScanMethods, List, Node, NodeTag, Path,
    PathTarget, Plan, RelOptInfo,
};
use crate::query::node::{self, Methods, allocate};
use crate::server::{lists, nodes, plans};
use crate::version::planner;

/// The cost of merging a partial group, in operators.
const MERGE_OPERATORS: f64 = 2.0;

static SCAN_PATH: Methods<CustomPathMethods> = Methods(CustomPathMethods {
    CustomName: execution::NAME.as_ptr(),
    PlanCustomPath: Some(plan_scan),
    ReparameterizeCustomPathByChild: None,
});
static SCAN_PLAN: Methods<CustomScanMethods> = Methods(CustomScanMethods {
    CustomName: execution::NAME.as_ptr(),
    CreateCustomScanState: Some(execution::create),
});
static MERGE_PATH: Methods<CustomPathMethods> = Methods(CustomPathMethods {
    CustomName: merge::NAME.as_ptr(),
    PlanCustomPath: Some(plan_merge),
    ReparameterizeCustomPathByChild: None,
});
static MERGE_PLAN: Methods<CustomScanMethods> = Methods(CustomScanMethods {
    CustomName: merge::NAME.as_ptr(),
    CreateCustomScanState: Some(merge::create),
});

static MERGES_COUNT: AtomicU64 = AtomicU64::new(0);

/// Lets parallel workers find the nodes by their names. Runs in the postmaster.
pub fn register() {
    // SAFETY: the methods are static.
    unsafe {
        pg_sys::RegisterCustomScanMethods(&SCAN_PLAN.0);
        pg_sys::RegisterCustomScanMethods(&MERGE_PLAN.0);
    }
}

/// A scan with the properties of `path`.
///
/// # Safety
/// `fallback` must be a partial aggregation of a sequential scan, with the same table and target.
pub unsafe fn scan_path(path: Path, fallback: *mut Path, coarser_keys: *mut List) -> *mut Path {
    custom_path(path, fallback, coarser_keys, &SCAN_PATH)
}

/// A merge that returns this many rows in each process.
///
/// # Safety
/// The input and the target must have the columns that [`merge`] describes.
pub unsafe fn merge_path(grouped: *mut RelOptInfo, input: *mut Path, target: *mut PathTarget, rows: f64) -> *mut Path {
    // SAFETY: see above. The costs are plain variables.
    unsafe {
        let startup_cost = (*input).total_cost + MERGE_OPERATORS * pg_sys::cpu_operator_cost * (*input).rows;
        let estimates = Path {
            rows,
            startup_cost,
            total_cost: startup_cost + pg_sys::cpu_tuple_cost * rows,
            ..*input
        };
        let mut path = Path {
            parent: grouped,
            pathtarget: target,
            parallel_aware: 0 < (*input).parallel_workers,
            parallel_safe: (*input).parallel_safe && (*grouped).consider_parallel,
            ..*input
        };
        planner::copy_estimates(&estimates, &mut path);
        custom_path(path, input, null_mut(), &MERGE_PATH)
    }
}

fn custom_path(
    path: Path,
    input: *mut Path,
    custom_private: *mut List,
    methods: &'static Methods<CustomPathMethods>,
) -> *mut Path {
    let path = CustomPath {
        path: Path {
            type_: NodeTag::T_CustomPath,
            pathtype: NodeTag::T_CustomScan,
            ..path
        },
        custom_paths: lists::from_pointers([input]),
        custom_private,
        methods: &methods.0,
        ..CustomPath::default()
    };
    allocate(path).cast()
}

/// Whether a plan is one of these nodes.
///
/// # Safety
/// `plan` must be a plan.
pub unsafe fn is_plan(plan: *mut Plan) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        nodes::tag(plan) == NodeTag::T_CustomScan
            && [&raw const SCAN_PLAN.0, &raw const MERGE_PLAN.0].contains(&(*nodes::cast::<CustomScan>(plan)).methods)
    }
}

/// How many merges this process has planned.
#[inline]
pub fn merges_count() -> u64 {
    MERGES_COUNT.load(Ordering::Relaxed)
}

/// Makes the `Finalize Aggregate` above each merge add up its counts of distinct values. The planner matches expressions by
/// equality, so those aggregates keep their `DISTINCT` until it has finished. No other combining aggregate has one.
///
/// # Safety
/// The planner must just have returned the statement.
pub unsafe fn finish_merges(statement: &pg_sys::PlannedStmt) {
    let mut pending = vec![statement.planTree];
    // SAFETY: see above. A subplan that was removed is null.
    unsafe {
        pending.extend(
            lists::pointers::<Plan>(statement.subplans)
                .into_iter()
                .filter(|plan| !plan.is_null()),
        );
        while let Some(plan) = pending.pop() {
            pending.extend(plans::children(plan).into_iter().map(|place| *place));
            match nodes::tag(plan) {
                NodeTag::T_CustomScan => {
                    pending.extend(lists::pointers::<Plan>((*plan.cast::<CustomScan>()).custom_plans))
                }
                NodeTag::T_Agg if (*plan.cast::<pg_sys::Agg>()).aggsplit == AggSplit::AGGSPLIT_INITIAL_SERIAL => {
                    renumber(plan)
                }
                NodeTag::T_Agg => {
                    remove_distinct((*plan).targetlist.cast(), null_mut());
                    remove_distinct((*plan).qual.cast(), null_mut());
                }
                _ => {}
            }
        }
    }
}

/// A `Partial Aggregate` below a merge lacks the aggregates with `DISTINCT`, and the executor allows no gaps in the numbers.
unsafe fn renumber(partial: *mut Plan) {
    // SAFETY: the caller vouches for the plan, whose aggregates are whole columns. The tag is checked before the cast.
    unsafe {
        let columns = node::expressions((*partial).targetlist).into_iter();
        let calls = Vec::from_iter(
            columns
                .filter(|&column| nodes::tag(column) == NodeTag::T_Aggref)
                .map(|call| call.cast::<Aggref>()),
        );
        let results = BTreeSet::from_iter(calls.iter().map(|&call| (*call).aggno));
        let states = BTreeSet::from_iter(calls.iter().map(|&call| (*call).aggtransno));
        for call in calls {
            (*call).aggno = results.range(..(*call).aggno).count() as i32;
            (*call).aggtransno = states.range(..(*call).aggtransno).count() as i32;
        }
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn remove_distinct(node: *mut Node, context: *mut c_void) -> bool {
    // SAFETY: the node is null or an expression, and the tag is checked before the cast.
    unsafe {
        if pg_sys::is_a(node, NodeTag::T_Aggref)
            && (*node.cast::<Aggref>()).aggsplit == AggSplit::AGGSPLIT_FINAL_DESERIAL
        {
            (*node.cast::<Aggref>()).aggdistinct = null_mut();
        }
        pg_sys::expression_tree_walker(node, Some(remove_distinct), context)
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn plan_scan(
    _root: *mut pg_sys::PlannerInfo,
    table: *mut RelOptInfo,
    path: *mut CustomPath,
    columns: *mut List,
    _conditions: *mut List,
    children: *mut List,
) -> *mut Plan {
    // SAFETY: the arguments are the planner's, and the only child is the plan of the path's fallback.
    unsafe {
        let fallback = lists::pointers::<Plan>(children)[0];
        let input = (*fallback).lefttree;
        // A `Result` tests the conditions that need no row. PostgreSQL puts the same one above this node.
        if nodes::tag(input) == NodeTag::T_Result {
            (*fallback).lefttree = nodes::cast::<pg_sys::SeqScan>((*input).lefttree).cast();
            (*(*fallback).lefttree).targetlist = (*input).targetlist;
        }
        assert_eq!(nodes::tag((*fallback).lefttree), NodeTag::T_SeqScan);
        custom_plan((*table).relid, columns, (*path).custom_private, children, &SCAN_PLAN)
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn plan_merge(
    _root: *mut pg_sys::PlannerInfo,
    _grouped: *mut RelOptInfo,
    _path: *mut CustomPath,
    columns: *mut List,
    _conditions: *mut List,
    children: *mut List,
) -> *mut Plan {
    MERGES_COUNT.fetch_add(1, Ordering::Relaxed);
    // SAFETY: the arguments are the planner's.
    unsafe { custom_plan(0, columns, null_mut(), children, &MERGE_PLAN) }
}

unsafe fn custom_plan(
    scanrelid: pg_sys::Index,
    columns: *mut List,
    coarser_keys: *mut List,
    children: *mut List,
    methods: &'static Methods<CustomScanMethods>,
) -> *mut Plan {
    // SAFETY: the caller vouches for the lists.
    unsafe {
        let mut entries = lists::pointers::<pg_sys::TargetEntry>(columns);
        for key in lists::pointers(coarser_keys) {
            entries.push(pg_sys::makeTargetEntry(key, entries.len() as i16 + 1, null_mut(), true));
        }
        let plan = Plan {
            type_: NodeTag::T_CustomScan,
            targetlist: columns,
            ..Plan::default()
        };
        let scan = CustomScan {
            scan: pg_sys::Scan { plan, scanrelid },
            custom_plans: children,
            custom_scan_tlist: pg_sys::copyObjectImpl(lists::from_pointers(entries).cast()).cast(),
            methods: &methods.0,
            ..CustomScan::default()
        };
        allocate(scan).cast()
    }
}
