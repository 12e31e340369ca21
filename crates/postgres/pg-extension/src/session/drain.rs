//! Before an orderly failover the writer lets its clients' transactions end, and get their answers.
//!
//! A transaction that begins too late waits. That of an attached client waits unread, and the next writer runs it. Any other waits before
//! its first statement does anything, and is lost with its connection. If the failover does not come, both go on.
//!
//! `nextval` hands out values on the strength of a WAL record that another transaction has written and not flushed. So the drain makes
//! all WAL durable, and for a while afterwards no backend answers its client before the WAL written until then is durable.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use wire_format::feed::Drain;

use crate::binding::{self, pg_sys};
use crate::memory::shared_memory;
use crate::server::wait_events::SWITCHOVER;
use crate::server::{log_position, process, unguarded};
use crate::session::client_places::{self, Client};

/// How long new transactions wait for a failover.
const HOLD_US: i64 = 2_000_000;
/// How long answers wait for durable WAL. On a busy host, the writer may be fenced well after new transactions have resumed.
const DURABLE_ANSWERS_US: i64 = 10_000_000;
/// `WAIT_EVENT_CLIENT_READ`.
const IDLE: u32 = pg_sys::PG_WAIT_CLIENT;
const PAUSE: Duration = Duration::from_micros(500);
const HELD_PAUSE_MS: i64 = 100;

/// This backend waits before it reads, so what it has read may end.
static HOLDS_READS: AtomicBool = AtomicBool::new(false);

/// Whether new transactions wait for a failover just now.
pub fn expects_failover() -> bool {
    shared_memory::exists() && is_holding(shared_memory::held_since().load(Ordering::Acquire))
}

fn is_holding(since: i64) -> bool {
    since != 0 && (since..since + HOLD_US).contains(&unguarded::GetCurrentTimestamp())
}

/// Before a statement.
pub fn hold_if_late() {
    let since = shared_memory::held_since().load(Ordering::Acquire);
    // SAFETY: variables of this process.
    let is_late = || unsafe {
        process::backend_type() == pg_sys::BackendType::B_BACKEND
            && since < pg_sys::GetCurrentTransactionStartTimestamp()
    };
    if since != 0 && !HOLDS_READS.load(Ordering::Relaxed) && is_late() {
        hold(since, || {
            pg_sys::check_for_interrupts();
        });
    }
}

/// This backend calls [`hold_before_read`] from now on.
pub fn leave_holding_to_reads() {
    HOLDS_READS.store(true, Ordering::Relaxed);
}

/// Before the first message of a transaction is read.
pub fn hold_before_read() {
    let since = shared_memory::held_since().load(Ordering::Acquire);
    if since != 0 {
        // SAFETY: what PostgreSQL does when its wait for the client is interrupted (`secure_read`, be-secure.c).
        hold(since, || unsafe { pg_sys::ProcessClientReadInterrupt(true) });
    }
}

fn hold(since: i64, take_interrupts: impl Fn()) {
    // SAFETY: the latch of this process.
    unsafe {
        while is_holding(since) {
            let events = pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_EXIT_ON_PM_DEATH;
            pg_sys::WaitLatch(pg_sys::MyLatch, events as c_int, HELD_PAUSE_MS, SWITCHOVER.number());
            pg_sys::ResetLatch(pg_sys::MyLatch);
            take_interrupts();
        }
    }
}

/// Before a backend sends anything to its client: during a planned failover, waits until all WAL written so far is durable.
#[inline]
pub fn hold_answer() {
    let since = shared_memory::held_since().load(Ordering::SeqCst);
    // SAFETY: variables of this process. Both counts are zero only if it holds no LWLock, is not exiting and is in no signal handler
    // that sends a message.
    let can_wait = || unsafe {
        process::backend_type() == pg_sys::BackendType::B_BACKEND
            && (pg_sys::InterruptHoldoffCount, pg_sys::CritSectionCount) == (0, 0)
    };
    let is_recent = || (since..since + DURABLE_ANSWERS_US).contains(&unguarded::GetCurrentTimestamp());
    if since != 0 && can_wait() && is_recent() {
        make_wal_durable(is_recent);
    }
}

/// Flushes all WAL, and waits for the write quorum while `has_time`. Returns whether it is durable. A reader writes none.
fn make_wal_durable(has_time: impl Fn() -> bool) -> bool {
    if log_position::replayed().is_some() {
        return true;
    }
    let (began, end) = (Instant::now(), log_position::inserted());
    log_position::flush(end);
    while log_position::durable() < end && has_time() {
        std::thread::sleep(PAUSE.max(began.elapsed() / 32));
    }
    end <= log_position::durable()
}

/// Takes the step; in a process of the instance's own.
pub fn take(step: Drain) {
    if step == Drain::Hold {
        shared_memory::held_since().store(unguarded::GetCurrentTimestamp(), Ordering::SeqCst);
        // A sleep that began before this would end in a kill (`parent_death`).
        client_places::wake_all();
    }
    let (began, before) = (Instant::now(), client_places::all().collect::<Vec<_>>());
    // The first step has the longer limit, and leaves little for the second one to flush.
    if !make_wal_durable(|| began.elapsed() < step.limit()) && step == Drain::Hold {
        binding::log!("borealis: the latest WAL is not durable yet, so sequences may repeat values as after a crash");
    }
    let is_busy = |(now, before): (Option<Client>, &Option<Client>)| match (step, now, before) {
        (Drain::Finish, Some(now), Some(before)) => now.transaction != 0 && now.transaction == before.transaction,
        (Drain::Hold, Some(now), _) => {
            now.waits_for != SWITCHOVER.number() && (now.transaction, now.waits_for) != (0, IDLE)
        }
        _ => false,
    };
    while client_places::all().zip(&before).any(is_busy) && began.elapsed() < step.limit() {
        std::thread::sleep(PAUSE.max(began.elapsed() / 32));
    }
}
