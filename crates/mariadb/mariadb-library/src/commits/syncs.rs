//! The syncs on the path of a commit, and the two cases in which they return before their changes are durable.
//!
//! - With a binlog, the sync of a prepare returns at once. All changes have one order, so the binlog's sync covers it.
//! - The sync that decides a commit returns as soon as another transaction would gain from its locks.
//!
//! InnoDB then takes that log for durable, also on behalf of other threads. So a commit and the write of a page wait by themselves, and
//! neither case applies while a statement relies on InnoDB's sync alone.

use std::cell::Cell;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::Thread;

use early_release::{Group, LogSync, Tables};

use super::dependencies::{self, MARKS};
use super::{foreign_keys, obstacles, settings};
use crate::instance::{Instance, instance, locked};
use crate::{log, read_lease};

struct Commits {
    group: Group,
    /// The thread that is waiting in the deciding sync.
    syncing: Option<Thread>,
}

static COMMITS: Mutex<Commits> = Mutex::new(Commits {
    group: Group::EMPTY,
    syncing: None,
});
static DO_PREPARES_DECIDE: AtomicBool = AtomicBool::new(false);
static STOCK_SYNCS_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SKIPS_LOG_SYNCS: Cell<bool> = const { Cell::new(false) };
    /// This thread's next sync of a plain file is that of the binlog, for a group of commits.
    static IS_IN_GROUP: Cell<bool> = const { Cell::new(false) };
}

/// No sync of InnoDB's log is skipped until this is dropped. Its holder must also suspend early release.
pub(super) struct StockSyncs(());

impl StockSyncs {
    pub(super) fn begin() -> StockSyncs {
        STOCK_SYNCS_COUNT.fetch_add(1, SeqCst);
        StockSyncs(())
    }
}

impl Drop for StockSyncs {
    fn drop(&mut self) {
        STOCK_SYNCS_COUNT.fetch_sub(1, SeqCst);
    }
}

/// The server has no binlog.
pub(super) fn let_prepares_decide() {
    DO_PREPARES_DECIDE.store(true, SeqCst);
}

pub(super) fn do_prepares_decide() -> bool {
    DO_PREPARES_DECIDE.load(SeqCst)
}

/// InnoDB syncs its log file.
pub(crate) fn sync_log(instance: &Instance) {
    match SKIPS_LOG_SYNCS.get() && STOCK_SYNCS_COUNT.load(SeqCst) == 0 {
        true => {}
        false if do_prepares_decide() => decide(instance),
        false => log::sync(instance),
    }
}

/// The server syncs any other file of the volume.
pub(crate) fn sync_plain_file(instance: &Instance) {
    match IS_IN_GROUP.take() {
        true => decide(instance),
        false => log::sync(instance),
    }
}

/// Runs `body`, during which this thread's syncs of InnoDB's log may return at once.
pub(super) fn skipping_log_syncs<R>(body: impl FnOnce() -> R) -> R {
    let before = SKIPS_LOG_SYNCS.replace(true);
    let result = body();
    SKIPS_LOG_SYNCS.set(before);
    result
}

/// Runs `body`, which writes the record that decides this thread's commit, and returns after a sync of it. Also returns the number of
/// changes that have to be durable before the commit is acknowledged.
pub(super) fn as_member<R>(body: impl FnOnce() -> R) -> (R, u64) {
    // SAFETY: the call has no preconditions.
    let own = unsafe { libc::pthread_self() };
    change_group(|group| group.join(own, dependencies::written()));
    IS_IN_GROUP.set(!do_prepares_decide());
    let result = body();
    IS_IN_GROUP.set(false);
    (result, locked(&COMMITS).group.leave(own))
}

/// This thread is about to wait for a row of one of these tables.
pub(super) fn begin_lock_wait(tables: &Tables) {
    change_group(|group| group.begin_lock_wait(tables));
}

pub(super) fn end_lock_wait(tables: &Tables) {
    locked(&COMMITS).group.end_lock_wait(tables);
}

pub(super) fn released_count() -> u64 {
    locked(&COMMITS).group.released_count()
}

/// Wakes the deciding sync if the group is awaited after the change.
fn change_group(change: impl FnOnce(&mut Group)) {
    let mut commits = locked(&COMMITS);
    change(&mut commits.group);
    let Commits { group, syncing } = &mut *commits;
    let woken = syncing.take_if(|_| may_release() && group.is_awaited());
    drop(commits);
    if let Some((instance, thread)) = instance().zip(woken) {
        instance.durability.interrupt(&thread);
    }
}

/// An RPO may hold commits for a long time, and must not delay reads.
fn may_release() -> bool {
    settings::is_permitted() && obstacles::were_checked() && !read_lease::has_rpo()
}

/// The server runs one of these syncs at a time.
fn decide(instance: &Instance) {
    let began = lease_deadline::now();
    log::sync_or_until(instance, |position| {
        let mut commits = locked(&COMMITS);
        if !may_release() || !commits.group.is_awaited() {
            commits.syncing = Some(std::thread::current());
            return false;
        }
        let (sync, durable) = (LogSync { position, began }, instance.durability.count());
        foreign_keys::with_linked_tables(|linked| {
            (commits.group).try_release(&MARKS, linked, sync, durable, lease_deadline::now())
        })
    });
    locked(&COMMITS).syncing = None;
}
