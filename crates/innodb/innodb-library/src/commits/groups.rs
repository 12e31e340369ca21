//! The wait that decides a commit. It ends as soon as another transaction would gain from the locks of a committing one.

use std::cell::Cell;
use std::sync::Mutex;
use std::thread::{self, Thread};

use early_release::{Group, LogSync, Tables};

use super::dependencies::{self, MARKS};
use super::{foreign_keys, obstacles, settings};
use crate::instance::{Instance, instance, locked};
use crate::read_lease;

struct Commits {
    group: Group,
    /// The threads that are in a deciding wait.
    deciding: Vec<Thread>,
}

static COMMITS: Mutex<Commits> = Mutex::new(Commits {
    group: Group::EMPTY,
    deciding: Vec::new(),
});

thread_local! {
    /// This thread's next sync of a plain file is that of the binlog, for a group of commits.
    static SYNCS_BINLOG: Cell<bool> = const { Cell::new(false) };
}

/// Runs `body`, which writes the record that decides this thread's commit, and returns after a [`decide`] that covers it. Also returns
/// the number of changes that have to be durable before the commit is acknowledged.
pub fn as_member<R>(body: impl FnOnce() -> R) -> (R, u64) {
    // SAFETY: the call has no preconditions.
    let own = unsafe { libc::pthread_self() };
    change_group(|group| group.join(own, dependencies::written()));
    let result = body();
    (result, locked(&COMMITS).group.leave(own))
}

/// The same for a record in the binlog, which this thread or another member then syncs.
pub fn as_member_in_binlog<R>(body: impl FnOnce() -> R) -> (R, u64) {
    SYNCS_BINLOG.set(true);
    let outcome = as_member(body);
    SYNCS_BINLOG.set(false);
    outcome
}

/// The server syncs a file of the volume other than InnoDB's. Returns whether every change so far is durable.
pub fn sync_plain_file(instance: &Instance) -> bool {
    if SYNCS_BINLOG.take() {
        return decide(instance);
    }
    instance.sync();
    true
}

/// Returns `true` when every change so far is durable, or `false` once the members' tables are marked.
pub fn decide(instance: &Instance) -> bool {
    let (position, own) = (instance.changes_count(), thread::current());
    let sync = LogSync {
        position,
        began: lease_deadline::now(),
    };
    let is_durable = instance.wait_for_or_until(position, || {
        let mut commits = locked(&COMMITS);
        if !may_release() || !commits.group.is_awaited() {
            commits.deciding.push(own.clone());
            return false;
        }
        let durable = instance.durability.count();
        foreign_keys::with_linked_tables(|linked| {
            (commits.group).try_release(&MARKS, linked, sync, durable, lease_deadline::now())
        })
    });
    locked(&COMMITS).deciding.retain(|thread| thread.id() != own.id());
    is_durable
}

/// A transaction is about to wait for a row of one of these tables.
pub fn begin_lock_wait(tables: &Tables) {
    change_group(|group| group.begin_lock_wait(tables));
}

/// That wait has ended.
pub fn end_lock_wait(tables: &Tables) {
    locked(&COMMITS).group.end_lock_wait(tables);
}

pub(crate) fn released_count() -> u64 {
    locked(&COMMITS).group.released_count()
}

/// Wakes the deciding threads if the group is awaited after the change.
fn change_group(change: impl FnOnce(&mut Group)) {
    let mut commits = locked(&COMMITS);
    change(&mut commits.group);
    if commits.deciding.is_empty() || !may_release() || !commits.group.is_awaited() {
        return;
    }
    let woken = std::mem::take(&mut commits.deciding);
    drop(commits);
    if let Some(instance) = instance() {
        woken.iter().for_each(|thread| instance.durability.interrupt(thread));
    }
}

/// An RPO may hold commits for a long time, and must not delay reads.
fn may_release() -> bool {
    settings::is_permitted() && obstacles::were_checked() && !read_lease::has_rpo()
}
