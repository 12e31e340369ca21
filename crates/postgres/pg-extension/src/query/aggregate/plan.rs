//! The custom path and its plan node.
//!
//! The node's `custom_scan_tlist` has the keys and aggregates, and the `Seq Scan` below it has the conditions.

use super::execution::{self, NAME};
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, CustomPath, CustomScan, List, NodeTag, Path, Plan};
use crate::query::node::{Methods, allocate};
use crate::server::{lists, nodes};

static PATH_METHODS: Methods<pg_sys::CustomPathMethods> = Methods(pg_sys::CustomPathMethods {
    CustomName: NAME.as_ptr(),
    PlanCustomPath: Some(create_plan),
    ReparameterizeCustomPathByChild: None,
});

static SCAN_METHODS: Methods<pg_sys::CustomScanMethods> = Methods(pg_sys::CustomScanMethods {
    CustomName: NAME.as_ptr(),
    CreateCustomScanState: Some(execution::create),
});

/// Lets parallel workers find the node by its name. Runs in the postmaster.
pub fn register() {
    // SAFETY: the methods are static.
    unsafe { pg_sys::RegisterCustomScanMethods(&SCAN_METHODS.0) };
}

/// A custom path with the properties of `path`.
///
/// # Safety
/// `fallback` must be a partial aggregation of a sequential scan, with the same table and target.
pub unsafe fn custom_path(path: Path, fallback: *mut Path) -> *mut Path {
    let path = CustomPath {
        path: Path {
            type_: NodeTag::T_CustomPath,
            pathtype: NodeTag::T_CustomScan,
            ..path
        },
        custom_paths: lists::from_pointers([fallback]),
        methods: &PATH_METHODS.0,
        ..CustomPath::default()
    };
    allocate(path).cast()
}

/// Whether a plan is this node.
///
/// # Safety
/// `plan` must be a plan.
pub unsafe fn is_plan(plan: *mut Plan) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        nodes::tag(plan) == NodeTag::T_CustomScan
            && std::ptr::eq((*nodes::cast::<CustomScan>(plan)).methods, &SCAN_METHODS.0)
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn create_plan(
    _root: *mut pg_sys::PlannerInfo,
    table: *mut pg_sys::RelOptInfo,
    _path: *mut CustomPath,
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
        let plan = Plan {
            type_: NodeTag::T_CustomScan,
            targetlist: columns,
            ..Plan::default()
        };
        let scan = CustomScan {
            scan: pg_sys::Scan {
                plan,
                scanrelid: (*table).relid,
            },
            custom_plans: children,
            custom_scan_tlist: pg_sys::copyObjectImpl(columns.cast()).cast(),
            methods: &SCAN_METHODS.0,
            ..CustomScan::default()
        };
        allocate(scan).cast()
    }
}
