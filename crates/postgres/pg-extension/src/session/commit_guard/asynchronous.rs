//! Decides whether a commit with `synchronous_commit = off` is acknowledged without waiting for its quorum.
//!
//! The loss window is consulted twice. If it is full before the commit, the commit is an ordinary one, and stays invisible while it
//! waits. The bound itself is enforced afterwards, when the commit's LSN is known and its client has not been answered yet.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use async_commit::shared::Shared;
use async_commit::{Commit, Window};
use units::Lsn;

use crate::binding::pg_sys::{self, SyncCommitLevel};
use crate::configuration::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::{async_commits, log_position, transaction};
use crate::session::{pooling, read_lease};

static IS_IN_PROGRESS: AtomicBool = AtomicBool::new(false);

/// Returns whether the transaction commits without waiting. If so, [`finish`] or [`abort`] has to follow.
pub fn begin() -> bool {
    let Some(shared) = async_commits::shared().filter(|shared| shared.window_ms.load(SeqCst) != 0 && is_eligible())
    else {
        return false;
    };
    // SAFETY: a plain variable of this process.
    let end = Lsn::from_raw(unsafe { pg_sys::XactLastRecEnd });
    let has_room = if_permitted(shared, end, |_, _| ()).is_some();
    if has_room {
        shared.begin_commit();
        IS_IN_PROGRESS.store(true, Relaxed);
    }
    has_room
}

/// Follows every commit. Returns the LSN that has to be durable before the client is answered, if the window has closed meanwhile.
pub fn finish() -> Option<Lsn> {
    let shared = take_in_progress()?;
    // SAFETY: a plain variable of this process.
    let end = Lsn::from_raw(unsafe { pg_sys::XactLastCommitEnd });
    shared.end_commit(Some(end));
    let Some(is_flush_due) = if_permitted(shared, end, Window::add) else {
        return Some(end);
    };
    count(&shared.commits_count);
    pooling::note_async_commit(end);
    if is_flush_due {
        log_position::flush(end);
    }
    None
}

/// Follows every abort. A serialization failure, for example, comes after [`begin`].
pub fn abort() {
    if let Some(shared) = take_in_progress() {
        shared.end_commit(None);
    }
}

fn take_in_progress() -> Option<&'static Shared> {
    let shared = async_commits::shared().filter(|_| IS_IN_PROGRESS.load(Relaxed))?;
    IS_IN_PROGRESS.store(false, Relaxed);
    Some(shared)
}

fn is_eligible() -> bool {
    // SAFETY: a plain variable of this process.
    let level = unsafe { pg_sys::synchronous_commit };
    level == SyncCommitLevel::SYNCHRONOUS_COMMIT_OFF as i32 && transaction::changes_only_rows()
}

/// Runs `step` if a commit that ends at `end` may be acknowledged now, and otherwise counts a wait.
fn if_permitted<R>(shared: &Shared, end: Lsn, step: impl FnOnce(&mut Window, Commit) -> R) -> Option<R> {
    let length = Duration::from_millis(shared.window_ms.load(SeqCst));
    let durable = match log_position::durable() {
        Lsn::ZERO => settings::start_lsn(),
        reported => reported,
    };
    let is_permitted = shared.permit.is_ahead() && read_lease::is_held();
    let result = shared_memory::with_loss_window(|window| {
        let commit = Commit {
            at: lease_deadline::now(),
            end,
        };
        (is_permitted && window.has_room(commit, durable, length)).then(|| step(window, commit))
    });
    if result.is_none() {
        count(&shared.waits_count);
    }
    result
}
