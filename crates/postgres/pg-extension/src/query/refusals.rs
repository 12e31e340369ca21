//! Why parallel query has left work on a large table to PostgreSQL. The reasons are collected only while `EXPLAIN` plans a statement.
//!
//! Invariant: an explanation lives no longer than the memory that holds its statement, its plan and its output.

use std::cell::{Cell, RefCell};
use std::ffi::CString;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::binding::give_to_context;
use crate::binding::pg_sys::{self, ExplainState, Index, PlannedStmt, PlannerInfo, Query};
use crate::query::translate::Obstacle;
use crate::server::{c_string, lists, nodes};

thread_local! {
    /// Those of all running `EXPLAIN` statements, which may call each other.
    static EXPLANATIONS: RefCell<Vec<Weak<Explanation>>> = const { RefCell::new(Vec::new()) };
}

/// How many of them exist. Other statements read nothing else.
static EXPLANATIONS_COUNT: AtomicUsize = AtomicUsize::new(0);
/// Whether the planner works for the latest one.
static IS_COLLECTING: AtomicBool = AtomicBool::new(false);

struct Explanation {
    output: *mut ExplainState,
    /// Null once it is planned.
    query: Cell<*mut Query>,
    /// Null until it is planned, and after its reasons are shown.
    statement: Cell<*mut PlannedStmt>,
    reasons: RefCell<Vec<Reason>>,
}

#[derive(PartialEq)]
struct Reason {
    /// The query level, which is only compared.
    root: *mut PlannerInfo,
    table: String,
    text: String,
}

impl Drop for Explanation {
    fn drop(&mut self) {
        EXPLANATIONS_COUNT.fetch_sub(1, Relaxed);
    }
}

/// What parallel query might have done for a table.
#[derive(Clone, Copy)]
pub enum Work {
    Scan,
    Condition,
    Aggregation,
    Limit,
}

/// `EXPLAIN` is about to plan a statement.
///
/// # Safety
/// The output must live at least as long as the current memory context.
pub unsafe fn begin(query: *mut Query, output: *mut ExplainState) {
    EXPLANATIONS_COUNT.fetch_add(1, Relaxed);
    let explanation = Rc::new(Explanation {
        output,
        query: query.into(),
        statement: Cell::default(),
        reasons: RefCell::default(),
    });
    EXPLANATIONS.with_borrow_mut(|all| {
        all.retain(|earlier| earlier.strong_count() != 0);
        all.push(Rc::downgrade(&explanation));
    });
    // SAFETY: the current context exists.
    unsafe { give_to_context(pg_sys::CurrentMemoryContext, explanation) };
}

/// Plans any statement. An error may pass over this frame.
#[inline]
pub fn while_planning(query: *mut Query, plan: impl FnOnce() -> *mut PlannedStmt) -> *mut PlannedStmt {
    if EXPLANATIONS_COUNT.load(Relaxed) == 0 {
        IS_COLLECTING.store(false, Relaxed);
        return plan();
    }
    let is_explained = find(|explanation| explanation.query.get() == query).is_some();
    let outer = IS_COLLECTING.swap(is_explained, Relaxed);
    let statement = plan();
    IS_COLLECTING.store(outer, Relaxed);
    if let Some(explanation) = find(|explanation| is_explained && explanation.query.get() == query) {
        explanation.query.take();
        explanation.statement.set(statement);
    }
    statement
}

/// Whether [`note`] has any effect.
pub fn is_collecting() -> bool {
    IS_COLLECTING.load(Relaxed)
}

/// Records why some work on a table is left to PostgreSQL. Partitions have the name of their parent.
///
/// # Safety
/// `relid` must be a relation of `root`.
pub unsafe fn note(root: *mut PlannerInfo, relid: Index, work: Work, obstacle: Obstacle) {
    let Some(explanation) = collecting() else { return };
    let work = match work {
        Work::Scan => "scan of",
        Work::Condition => "a condition on",
        Work::Aggregation => "aggregation of",
        Work::Limit => "limit on",
    };
    // SAFETY: see above. The planner runs in a transaction.
    let (table, obstacle) = unsafe { (name(root, relid), obstacle.describe()) };
    let text = format!("{work} {table}: {obstacle}");
    let (reason, mut reasons) = (Reason { root, table, text }, explanation.reasons.borrow_mut());
    if !reasons.contains(&reason) {
        reasons.push(reason);
    }
}

/// Forgets the reasons against a scan of a table's rows, because its aggregation is taken over.
///
/// # Safety
/// As for [`note`].
pub unsafe fn withdraw(root: *mut PlannerInfo, relid: Index) {
    if let Some(explanation) = collecting() {
        // SAFETY: see above.
        let table = unsafe { name(root, relid) };
        explanation
            .reasons
            .borrow_mut()
            .retain(|reason| reason.root != root || reason.table != table);
    }
}

/// Whether [`show`] may have anything to do.
#[inline]
pub fn is_explaining() -> bool {
    EXPLANATIONS_COUNT.load(Relaxed) != 0
}

/// Adds the reasons to the output of `EXPLAIN`, if this is its statement. `ExplainOnePlan` ends the executor after it has printed the
/// plan, and before it closes the statement's group.
pub fn show(statement: *mut PlannedStmt) {
    let Some(explanation) = find(|explanation| explanation.statement.get() == statement) else {
        return;
    };
    explanation.statement.take();
    let reasons = explanation
        .reasons
        .take()
        .into_iter()
        .flat_map(|reason| CString::new(reason.text));
    let (reasons, label) = (Vec::from_iter(reasons), c"Parallel Query Not Used".as_ptr());
    // SAFETY: the output exists as long as the explanation, and PostgreSQL copies each text.
    unsafe {
        if (*explanation.output).format == pg_sys::ExplainFormat::EXPLAIN_FORMAT_TEXT {
            (reasons.iter()).for_each(|reason| pg_sys::ExplainPropertyText(label, reason.as_ptr(), explanation.output));
        } else if !reasons.is_empty() {
            let list = lists::from_pointers(reasons.iter().map(|reason| reason.as_ptr().cast_mut()));
            pg_sys::ExplainPropertyList(label, list, explanation.output);
        }
    }
}

unsafe fn name(root: *mut PlannerInfo, relid: Index) -> String {
    // SAFETY: the callers vouch for the relation, and every entry has a name.
    unsafe { c_string::text((*nodes::range_table_entry(root, relid).eref).aliasname) }.to_owned()
}

fn collecting() -> Option<Rc<Explanation>> {
    find(|explanation| is_collecting() && !explanation.query.get().is_null())
}

fn find(is_wanted: impl Fn(&Explanation) -> bool) -> Option<Rc<Explanation>> {
    EXPLANATIONS.with_borrow(|all| {
        all.iter()
            .rev()
            .filter_map(Weak::upgrade)
            .find(|found| is_wanted(found))
    })
}
