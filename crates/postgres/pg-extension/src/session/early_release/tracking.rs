//! Follows which tables a transaction uses. If it may read or write past the executor, or send anything past its client's connection,
//! it suspends early release.
//!
//! A change of the system catalogs is never released early, so reading them needs no note.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::OnceLock;

use early_release::{Session, Tables};

use super::dependencies::{self, suspend};
use crate::binding::guarded;
use crate::binding::pg_sys::{self, NodeTag, Oid, PlannedStmt, RTEKind, RangeTblEntry};
use crate::server::library_names::{is_contained, name_of};
use crate::server::process_local::ProcessLocal;
use crate::server::{builtin_functions, lists, process, self_check};

/// The beginnings of the C names of the built-in functions that show whether a transaction has committed, use large objects, or make
/// a value visible without a commit, as the key of an advisory lock is.
const BUILT_INS: &str = "be_lo currtid pg_advisory_ pg_current_snapshot pg_export_snapshot pg_last_committed_xact pg_try_advisory_ \
                         pg_xact_ setval";
/// These utility statements reach tables only through the executor.
const TRACKED_STATEMENTS: [NodeTag; 18] = [
    NodeTag::T_TransactionStmt,
    NodeTag::T_VariableSetStmt,
    NodeTag::T_VariableShowStmt,
    NodeTag::T_CallStmt,
    NodeTag::T_DoStmt,
    NodeTag::T_PrepareStmt,
    NodeTag::T_ExecuteStmt,
    NodeTag::T_DeallocateStmt,
    NodeTag::T_DeclareCursorStmt,
    NodeTag::T_FetchStmt,
    NodeTag::T_ClosePortalStmt,
    NodeTag::T_DiscardStmt,
    NodeTag::T_ListenStmt,
    NodeTag::T_UnlistenStmt,
    NodeTag::T_NotifyStmt,
    NodeTag::T_LockStmt,
    NodeTag::T_ConstraintsSetStmt,
    NodeTag::T_ExplainStmt,
];

static FUNCTIONS: OnceLock<Vec<Oid>> = OnceLock::new();
/// The process has loaded a library that is not known to be contained, so each of its transactions suspends early release.
static HAS_UNTRACKED_LIBRARY: ProcessLocal<Cell<bool>> = ProcessLocal(Cell::new(false));
static IS_IN_UNTRACKED_STATEMENT: ProcessLocal<Cell<bool>> = ProcessLocal(Cell::new(false));

/// Runs in the postmaster.
pub(super) fn install() {
    FUNCTIONS.get_or_init(|| builtin_functions::starting_with(BUILT_INS));
    self_check::replace_import("dlopen", libc::dlopen as _, open_library as _);
}

/// The process has loaded the library with this name, or is about to.
pub fn note_library(name: &str) {
    if !is_contained(name) {
        HAS_UNTRACKED_LIBRARY.set(true);
        suspend();
    }
}

/// The server's `dlopen`. An error passes over this frame, as one of the library's initialization would over its caller.
unsafe extern "C-unwind" fn open_library(path: *const c_char, flags: c_int) -> *mut c_void {
    // SAFETY: the server's own arguments. It always names a file.
    unsafe {
        guarded(|| note_library(name_of(&CStr::from_ptr(path).to_string_lossy())));
        libc::dlopen(path, flags)
    }
}

/// A function is about to be called.
#[inline]
pub fn note_function(function: Oid) {
    if HAS_UNTRACKED_LIBRARY.get() || FUNCTIONS.get().is_some_and(|functions| functions.contains(&function)) {
        suspend();
    }
}

/// The executor is about to start this plan, also for a function, a trigger or a foreign key.
///
/// # Safety
/// The plan must be PostgreSQL's.
#[inline]
pub unsafe fn note_plan(plan: &PlannedStmt) {
    // SAFETY: see above. The range table has entries of this type, and the result relations are positions in it, which count from 1.
    let (entries, results) = unsafe {
        let entries = lists::cells(plan.rtable);
        let entry = |cell: &pg_sys::ListCell| &*cell.ptr_value.cast::<RangeTblEntry>();
        let results = lists::cells(plan.resultRelations).iter();
        (
            entries
                .iter()
                .map(entry)
                .filter(|entry| entry.rtekind == RTEKind::RTE_RELATION),
            results.map(move |cell| entry(&entries[cell.int_value as usize - 1])),
        )
    };
    let is_catalog = |entry: &RangeTblEntry| entry.relid.to_u32() < pg_sys::FirstNormalObjectId;
    if HAS_UNTRACKED_LIBRARY.get() || results.clone().any(is_catalog) {
        suspend();
    }
    // The plan names neither the partitions that rows are routed to, nor the tables that functions read in parallel workers.
    let is_partitioned = |entry: &RangeTblEntry| entry.relkind as u8 == pg_sys::RELKIND_PARTITIONED_TABLE;
    let may_route = !plan.resultRelations.is_null() && entries.clone().any(is_partitioned);
    let note = |session: &mut Session| {
        let used = entries.clone().filter(|entry| !is_catalog(entry));
        used.for_each(|entry| session.used.add(entry.relid.to_u32().into()));
        (results.clone()).for_each(|entry| session.written.add(entry.relid.to_u32().into()));
        if may_route || plan.parallelModeNeeded {
            session.used = Tables::ALL;
        }
        if may_route {
            session.written = Tables::ALL;
        }
    };
    dependencies::wait_if_stalled(note);
    dependencies::with(|session, _| note(session));
}

/// A utility statement is about to run. One at the top level may consist of several transactions.
pub fn before_utility(statement: NodeTag, is_at_top: bool) {
    let is_tracked = TRACKED_STATEMENTS.contains(&statement);
    if is_at_top {
        IS_IN_UNTRACKED_STATEMENT.set(!is_tracked);
    }
    if !is_tracked || HAS_UNTRACKED_LIBRARY.get() {
        suspend();
    }
}

/// A utility statement at the top level has succeeded, or a transaction was aborted.
pub fn end_statement() {
    IS_IN_UNTRACKED_STATEMENT.set(false);
}

pub(super) fn is_in_untracked_statement() -> bool {
    IS_IN_UNTRACKED_STATEMENT.get()
}

/// A subscription's worker reads without a plan. If its change finds no row, it confirms that to its publisher without any WAL.
#[inline]
pub(super) fn before_commit() {
    // SAFETY: it reads a variable of this process.
    if process::backend_type() != pg_sys::BackendType::B_BACKEND && unsafe { pg_sys::IsLogicalWorker() } {
        dependencies::with(|session, _| session.used = Tables::ALL);
    }
}
