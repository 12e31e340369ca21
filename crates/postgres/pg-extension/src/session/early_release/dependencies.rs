//! Holds this process's output until the early commits that it may have read are durable.

use std::cell::RefCell;
use std::time::Duration;

use early_release::{Marks, Session, Tables};
use pg_session::message;
use units::Lsn;

use super::settings;
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::process_local::ProcessLocal;
use crate::server::wait_events::{DURABLE_WAL, ShownWait};
use crate::server::{async_commits, log_position, unguarded};
use crate::wal::commit_wait;

/// The kind of a `NotificationResponse`.
const NOTIFICATION: u8 = b'A';

static SESSION: ProcessLocal<RefCell<Session>> = ProcessLocal(RefCell::new(Session::NEW));

/// Runs `body`, which calls nothing of PostgreSQL.
#[inline]
pub(super) fn with<R>(body: impl FnOnce(&mut Session, &Marks) -> R) -> R {
    SESSION.with_borrow_mut(|session| body(session, shared_memory::early_commits()))
}

/// The durable position. A server that has had no early commit need not read it.
#[inline]
fn durable() -> u64 {
    match shared_memory::early_commits().latest() {
        0 => 0,
        _ => log_position::durable().raw(),
    }
}

/// Precedes each message for the client. An error is never provisional, and a notification may be that of any commit.
#[inline]
pub fn before_message(kind: u8) {
    match kind {
        message::ERROR => wait(),
        NOTIFICATION => with(|session, _| session.used = Tables::ALL),
        _ => {}
    }
}

/// Precedes each send to the client.
#[inline]
pub fn before_output() {
    if !settings::replies_provisionally() {
        wait();
    }
}

/// Waits until everything that this process has read is durable. No interrupt ends the wait, because an error would send the results too.
#[inline]
pub(super) fn wait() {
    let durable = durable();
    if durable < shared_memory::early_commits().latest() {
        wait_beyond(durable);
    }
}

#[inline(never)]
fn wait_beyond(durable: u64) {
    end_if_quitting();
    let Some(needed) = with(|session, marks| session.dependency(marks, durable)) else {
        return;
    };
    if settings::has_injected_bug() {
        return;
    }
    if unguarded::IsTransactionState() {
        with(Session::note_wait);
    }
    if let Some(shared) = async_commits::shared() {
        count(&shared.early_waits_count);
    }
    commit_wait::until_durable(Lsn::from_raw(needed));
}

/// The handler of `SIGQUIT` sends a warning behind the results (`quickdie`, postgres.c). It must neither wait nor let them go.
fn end_if_quitting() {
    // SAFETY: the first call only fills the set. Only that handler blocks this signal in a backend, and it ends the process in the same way.
    unsafe {
        let mut blocked = std::mem::zeroed();
        libc::pthread_sigmask(libc::SIG_BLOCK, std::ptr::null(), &raw mut blocked);
        if libc::sigismember(&raw const blocked, libc::SIGQUIT) == 1 {
            libc::_exit(2);
        }
    }
}

/// While the storage nodes are not answering, a statement waits for these tables before it reads them, so that it can be canceled.
#[inline]
pub(super) fn wait_if_stalled(tables: impl FnOnce(&mut Session)) {
    let durable = durable();
    let is_stalled = || async_commits::shared().is_some_and(|shared| !shared.early_permit.is_ahead());
    if durable < shared_memory::early_commits().latest() && is_stalled() {
        let mut statement = Session::NEW;
        tables(&mut statement);
        wait_interruptibly(
            statement
                .dependency(shared_memory::early_commits(), durable)
                .unwrap_or(0),
        );
    }
}

/// Makes every commit durable before it is visible, from now until the end of this transaction. May raise an error.
pub fn suspend() {
    // Outside a transaction nothing is read, and no event would end the suspension.
    if unguarded::IsTransactionState() {
        wait_interruptibly(with(Session::suspend));
    }
}

fn wait_interruptibly(needed: u64) {
    if durable() < needed && !settings::has_injected_bug() {
        let _shown = ShownWait::begin(DURABLE_WAL.number());
        log_position::wait_until(log_position::durable, Lsn::from_raw(needed), Duration::MAX);
    }
}

pub(super) fn is_suspending() -> bool {
    with(|session, _| session.is_suspending())
}

#[inline]
pub(super) fn resume() {
    with(Session::resume);
}

/// The transaction reads no more. Returns the tables that it has written.
#[inline]
pub(super) fn end_reading() -> Tables {
    let durable = durable();
    with(|session, marks| session.end_reading(marks, durable))
}
