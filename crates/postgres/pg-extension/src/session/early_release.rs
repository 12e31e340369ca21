//! Early lock release: a commit that another transaction waits for becomes visible while its WAL is on its way to the storage nodes.
//!
//! The commit begins like any other, and waits in `SyncRepWaitForLSN`. If a backend waits for its transaction (`contention`), it leaves
//! that queue, releases its locks, and then waits again before it answers. Every backend notes the tables that it uses (`tracking`), and
//! holds its output until their early commits are durable (`dependencies`). `docs/internals/early-lock-release.md` has the design.
//!
//! Invariant: `CommitTransaction` returns only when the commit is durable, and nothing cuts the second wait short.
//!
//! Source: xact.c (`CommitTransaction`, `RecordTransactionCommit`) of PostgreSQL 15.

mod contention;
mod dependencies;
pub mod settings;
pub mod tracking;

use std::cell::Cell;
use std::ffi::c_void;

pub use dependencies::{before_message, before_output, suspend};
use early_release::Tables;
use units::Lsn;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, ResourceReleasePhase, SyncCommitLevel, XactEvent};
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::process_local::ProcessLocal;
use crate::server::{async_commits, transaction};
use crate::wal::commit_wait;

/// The tables that the committing transaction has written.
static WRITTEN: ProcessLocal<Cell<Tables>> = ProcessLocal(Cell::new(Tables::NONE));
static COMMIT: ProcessLocal<Cell<Commit>> = ProcessLocal(Cell::new(Commit::Ordinary));

#[derive(Clone, Copy, PartialEq, Eq)]
enum Commit {
    Ordinary,
    /// It may release its locks early.
    Eligible,
    /// It has done so, and its record ends here.
    Released(Lsn),
}

/// Runs in the postmaster.
pub fn install() {
    tracking::install();
    // SAFETY: the callback lives as long as the library, which is never unloaded.
    unsafe { pg_sys::RegisterResourceReleaseCallback(Some(on_release), std::ptr::null_mut()) };
}

/// The first handler of a transaction event. What a commit without WAL has read must be durable before anybody learns of its effects,
/// such as rows of unlogged tables, notifications and the settings of a pooled session.
pub fn before_transaction_event(event: XactEvent::Type) {
    if event == XactEvent::XACT_EVENT_PRE_COMMIT {
        tracking::before_commit();
        WRITTEN.set(dependencies::end_reading());
        if !transaction::has_logged_changes() {
            dependencies::wait();
        }
    }
}

/// Follows the commit guard, which has raised `synchronous_commit` unless the commit is asynchronous.
pub fn on_transaction_event(event: XactEvent::Type) {
    // SAFETY: a plain variable of this process.
    let level = unsafe { pg_sys::synchronous_commit }.cast_unsigned();
    match event {
        XactEvent::XACT_EVENT_PRE_COMMIT if level == SyncCommitLevel::SYNCHRONOUS_COMMIT_OFF => dependencies::wait(),
        XactEvent::XACT_EVENT_PRE_COMMIT => {
            let waits_for_quorum = level == SyncCommitLevel::SYNCHRONOUS_COMMIT_REMOTE_FLUSH;
            if waits_for_quorum && settings::is_enabled() && transaction::changes_only_rows() {
                COMMIT.set(Commit::Eligible);
            }
        }
        XactEvent::XACT_EVENT_COMMIT
        | XactEvent::XACT_EVENT_ABORT
        | XactEvent::XACT_EVENT_PREPARE
        | XactEvent::XACT_EVENT_PARALLEL_COMMIT
        | XactEvent::XACT_EVENT_PARALLEL_ABORT => {
            if COMMIT.get() == Commit::Eligible {
                COMMIT.set(Commit::Ordinary);
            }
            dependencies::end_reading();
            if event == XactEvent::XACT_EVENT_ABORT {
                tracking::end_statement();
            }
            if !tracking::is_in_untracked_statement() {
                dependencies::resume();
            }
        }
        _ => {}
    }
}

/// Precedes each sleep of this process. Returns whether a commit has stopped waiting, so that there must be no sleep.
#[inline]
pub fn before_sleep() -> bool {
    contention::note_lock_wait();
    COMMIT.get() == Commit::Eligible && commit_wait::of_commit().is_some_and(try_release)
}

fn try_release(end: Lsn) -> bool {
    let Some(shared) = async_commits::shared() else {
        return false;
    };
    let is_released = contention::is_awaited()
        && shared.early_permit.is_ahead()
        && shared_memory::early_commits().try_release(&WRITTEN.get(), end.raw());
    if is_released {
        COMMIT.set(Commit::Released(end));
        count(&shared.early_commits_count);
        commit_wait::end_own();
    }
    is_released
}

#[pg_guard]
unsafe extern "C-unwind" fn on_release(phase: ResourceReleasePhase::Type, _: bool, _: bool, _: *mut c_void) {
    if phase == ResourceReleasePhase::RESOURCE_RELEASE_AFTER_LOCKS
        && let Commit::Released(end) = COMMIT.get()
    {
        COMMIT.set(Commit::Ordinary);
        commit_wait::until_durable(end);
    }
}
