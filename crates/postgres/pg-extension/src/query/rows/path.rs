//! Plans the scan of rows.
//!
//! It only takes the place of sequential scans that the planner has kept, so it never displaces a cheaper index scan of the table.
//! The plan has all conditions in `qual`, and the positions of those that the evaluator takes in `custom_private`.

use std::ptr::null_mut;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Cost, CustomPath, CustomScan, List, NodeTag, Path, PlannerInfo, RelOptInfo};
use crate::query::node::{self, Methods};
use crate::query::refusals::{self, Work};
use crate::query::rows::executor;
use crate::query::{conditions, cost, eligibility};
use crate::server::{lists, nodes};

/// A parallel sequential scan that costs this many times as much as a serial path is not worth the time to plan it.
const COST_RATIO_MAX: f64 = 4.0;

static PATH_METHODS: Methods<pg_sys::CustomPathMethods> = Methods(pg_sys::CustomPathMethods {
    CustomName: executor::NAME.as_ptr(),
    PlanCustomPath: Some(plan),
    ReparameterizeCustomPathByChild: None,
});

static PLAN_METHODS: Methods<pg_sys::CustomScanMethods> = Methods(pg_sys::CustomScanMethods {
    CustomName: executor::NAME.as_ptr(),
    CreateCustomScanState: Some(executor::create),
});

/// Lets parallel workers find the node by its name. Runs in the postmaster.
pub fn register() {
    // SAFETY: the table is static.
    unsafe { pg_sys::RegisterCustomScanMethods(&PLAN_METHODS.0) }
}

/// Whether this path is a scan of rows.
///
/// # Safety
/// `path` must be a path.
pub unsafe fn is_path(path: *mut Path) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        nodes::tag(path) == NodeTag::T_CustomPath
            && std::ptr::eq((*nodes::cast::<CustomPath>(path)).methods, &PATH_METHODS.0)
    }
}

/// Whether this plan is a scan of rows whose evaluator takes every condition.
///
/// # Safety
/// `plan` must be a plan.
pub unsafe fn evaluates_all_conditions(plan: *mut pg_sys::Plan) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe {
        nodes::tag(plan) == NodeTag::T_CustomScan
            && std::ptr::eq((*nodes::cast::<CustomScan>(plan)).methods, &PLAN_METHODS.0)
            && lists::cells((*nodes::cast::<CustomScan>(plan)).custom_private).len() == lists::cells((*plan).qual).len()
    }
}

/// Replaces the relation's serial and parallel sequential scans, if that is allowed and pays.
///
/// # Safety
/// The arguments must be those of `set_rel_pathlist_hook`.
pub unsafe fn replace_sequential_paths(root: *mut PlannerInfo, rel: *mut RelOptInfo) {
    // SAFETY: the hook may change the lists of paths, which are sorted by their total cost.
    unsafe {
        let find = |paths, wanted: &dyn Fn(&Path) -> bool| {
            let mut paths = lists::cells(paths).iter().map(|cell| cell.ptr_value.cast::<Path>());
            paths.find(|&path| (*path).param_info.is_null() && wanted(&*path))
        };
        let is_sequential = |path: &Path| path.pathtype == NodeTag::T_SeqScan;
        let cost_max = find((*rel).pathlist, &|_| true).map_or(0.0, |path| COST_RATIO_MAX * (*path).total_cost);
        let serial = find((*rel).pathlist, &is_sequential);
        let partial = find((*rel).partial_pathlist, &|path| {
            is_sequential(path) && path.total_cost <= cost_max
        });
        if serial.or(partial).is_none() || !eligibility::is_large_table(root, rel) {
            return;
        }
        let saving = match eligibility::check_query(root, rel).and_then(|()| cost::saving(root, rel)) {
            Ok(saving) => saving,
            Err(obstacle) => return refusals::note(root, (*rel).relid, Work::Scan, obstacle),
        };
        if let Some(serial) = serial {
            (*rel).pathlist = insert_replacement((*rel).pathlist, serial, saving);
            // A parameterized Append needs `reparameterize_path` for a child without an index, and that knows no custom paths.
            if (*rel).reloptkind == pg_sys::RelOptKind::RELOPT_BASEREL {
                (*rel).pathlist = pg_sys::list_delete_ptr((*rel).pathlist, serial.cast());
            }
        }
        if let Some(partial) = partial {
            let paths = insert_replacement((*rel).partial_pathlist, partial, saving);
            (*rel).partial_pathlist = pg_sys::list_delete_ptr(paths, partial.cast());
        }
    }
}

/// Inserts the new path before the sequential one, so that it wins a tie. `add_path` would drop it, or might drop an index path.
unsafe fn insert_replacement(paths: *mut List, sequential: *mut Path, saving: Cost) -> *mut List {
    // SAFETY: the list has paths, and `sequential` is one of them.
    unsafe {
        let total_cost = (*sequential).total_cost - saving;
        let path = node::allocate(CustomPath {
            path: Path {
                type_: NodeTag::T_CustomPath,
                pathtype: NodeTag::T_CustomScan,
                total_cost,
                ..*sequential
            },
            flags: pg_sys::CUSTOMPATH_SUPPORT_PROJECTION,
            methods: &PATH_METHODS.0,
            ..Default::default()
        });
        let others = lists::pointers::<Path>(paths).into_iter();
        let earlier = others.take_while(|&other| other != sequential && (*other).total_cost <= total_cost);
        pg_sys::list_insert_nth(paths, earlier.count() as i32, path.cast())
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn plan(
    root: *mut PlannerInfo,
    rel: *mut RelOptInfo,
    path: *mut CustomPath,
    targets: *mut List,
    restrictions: *mut List,
    _children: *mut List,
) -> *mut pg_sys::Plan {
    // SAFETY: `create_customscan_plan` passes the relation's restrictions in their order of execution.
    unsafe {
        let conditions = conditions::per_row(restrictions);
        let positions = conditions::evaluated(&conditions, (*rel).relid);
        if refusals::is_collecting() {
            for (_, condition) in conditions
                .iter()
                .enumerate()
                .filter(|(position, _)| !positions.contains(position))
            {
                let obstacle = conditions::obstacle(condition, (*rel).relid);
                refusals::note(root, (*rel).relid, Work::Condition, obstacle);
            }
            if let Some(Err(obstacle)) = cost::limit(root, positions.len() == conditions.len()) {
                refusals::note(root, (*rel).relid, Work::Limit, obstacle);
            }
        }
        let positions = positions.into_iter();
        let mut plan = CustomScan {
            flags: (*path).flags,
            custom_private: positions.fold(null_mut(), |list, position| pg_sys::lappend_int(list, position as i32)),
            methods: &PLAN_METHODS.0,
            ..Default::default()
        };
        plan.scan.scanrelid = (*rel).relid;
        plan.scan.plan.type_ = NodeTag::T_CustomScan;
        plan.scan.plan.targetlist = targets;
        plan.scan.plan.qual = lists::from_pointers(conditions.iter().map(|condition| condition.clause));
        node::allocate(plan).cast()
    }
}
