//! Backends that wait for their quorum release each other, where they would wait for the walsender to do so.
//!
//! They wait in PostgreSQL's own queues and on their own latches, and also watch the pipe for wake-ups with `EPOLLEXCLUSIVE`. For each
//! acknowledgment the kernel therefore wakes only the one that has slept longest. That backend releases every commit that is covered.
//!
//! Invariants:
//! - A process releases others only up to a position that the instance process has acknowledged.
//! - A backend that may have consumed a wake-up reads the positions afterwards, so none is lost.
//!
//! Source: syncrep.c (`SyncRepWaitForLSN`, `SyncRepWakeQueue`), latch.c (`WaitEventSetWaitBlock`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};

use commit_channel::Acknowledged;
use units::Lsn;

use crate::binding::pg_sys::WaitEventIPC::WAIT_EVENT_SYNC_REP;
use crate::binding::pg_sys::{self, PGPROC};
use crate::server::process_local::ProcessLocal;
use crate::server::{log_position, wait_events};
use crate::version::sync_queue;
use crate::wal::channel::{self, Channel};

/// The number of `SyncRepLock` (lwlocknames.h).
const SYNC_REP_LOCK: usize = 32;
/// Marks the pipe's event. PostgreSQL marks its own with addresses.
const WAKE_UP: u64 = 0;
/// What `epoll_wait` returns after a timeout. `SyncRepWaitForLSN` then checks its state, and waits again if necessary.
pub const NO_EVENT: c_int = 0;

/// This process is in [`until_durable`].
static IS_IN_OWN_WAIT: ProcessLocal<Cell<bool>> = ProcessLocal(Cell::new(false));

/// Waits until WAL that is already flushed is durable. Unlike in `SyncRepWaitForLSN`, interrupts stay pending.
pub fn until_durable(end: Lsn) {
    const MODE: usize = pg_sys::SYNC_REP_WAIT_FLUSH as usize;
    IS_IN_OWN_WAIT.set(true);
    while log_position::durable() < end {
        // SAFETY: a process that has read or committed has its `PGPROC`, and is in no queue. The lock protects the queue and its
        // position. Whoever removes the process from the queue sets its latch afterwards.
        unsafe {
            with_queues(|| {
                if (*pg_sys::WalSndCtl).lsn[MODE] < end.raw() {
                    (*pg_sys::MyProc).waitLSN = end.raw();
                    (*pg_sys::MyProc).syncRepState = pg_sys::SYNC_REP_WAITING.cast_signed();
                    sync_queue::insert(MODE, pg_sys::MyProc);
                }
            });
            while is_waiting() {
                let events = pg_sys::WL_LATCH_SET | pg_sys::WL_POSTMASTER_DEATH;
                let happened = pg_sys::WaitLatch(pg_sys::MyLatch, events as c_int, -1, WAIT_EVENT_SYNC_REP);
                if happened & pg_sys::WL_POSTMASTER_DEATH as c_int != 0 {
                    libc::_exit(1);
                }
                pg_sys::ResetLatch(pg_sys::MyLatch);
            }
            (*pg_sys::MyProc).syncRepState = pg_sys::SYNC_REP_NOT_WAITING.cast_signed();
            (*pg_sys::MyProc).waitLSN = 0;
            // The latch may also have been set for something else.
            (&raw mut (*pg_sys::MyLatch).is_set).write_volatile(1);
        }
    }
    IS_IN_OWN_WAIT.set(false);
}

/// The end of this process's commit, if it is about to sleep in `SyncRepWaitForLSN`.
pub fn of_commit() -> Option<Lsn> {
    // SAFETY: only a process with a `PGPROC` reports this event, and only that process writes the position.
    unsafe {
        (wait_events::current() == WAIT_EVENT_SYNC_REP && !IS_IN_OWN_WAIT.get() && is_waiting())
            .then(|| Lsn::from_raw((*pg_sys::MyProc).waitLSN))
    }
}

/// Ends the wait [`of_commit`] without a quorum.
pub fn end_own() {
    // SAFETY: the process has a `PGPROC`, which is in a queue for as long as it is waiting.
    unsafe {
        with_queues(|| {
            if is_waiting() {
                sync_queue::remove(pg_sys::MyProc);
                (*pg_sys::MyProc).syncRepState = pg_sys::SYNC_REP_WAIT_COMPLETE.cast_signed();
            }
        });
    }
}

/// # Safety
/// This process must have a `PGPROC`, and must not hold `SyncRepLock`.
unsafe fn with_queues<R>(body: impl FnOnce() -> R) -> R {
    // SAFETY: see above.
    unsafe {
        let lock = &raw mut (*pg_sys::MainLWLockArray.add(SYNC_REP_LOCK)).lock;
        pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_EXCLUSIVE);
        let result = body();
        pg_sys::LWLockRelease(lock);
        result
    }
}

/// Runs `sleep`, which is a call of `epoll_wait`. If a commit is waiting, an acknowledgment ends that call, too.
///
/// # Safety
/// The other arguments must be those of the server's call.
#[inline]
pub unsafe fn around(set: c_int, events: *mut libc::epoll_event, count: c_int, sleep: impl Fn() -> c_int) -> c_int {
    // SAFETY: only a process with a `PGPROC` reports this event, and the caller vouches for the arguments.
    unsafe {
        match channel::get() {
            Some(channel) if wait_events::current() == WAIT_EVENT_SYNC_REP && count == 1 && is_waiting() => {
                wait(channel, set, events, sleep)
            }
            _ => sleep(),
        }
    }
}

/// # Safety
/// This process must be in a queue, and `sleep` must wait on `set` for one `event`.
unsafe fn wait(channel: &Channel, set: c_int, event: *mut libc::epoll_event, sleep: impl Fn() -> c_int) -> c_int {
    let pipe = channel.wake_ups.as_raw_fd();
    let mut watched = libc::epoll_event {
        events: (libc::EPOLLIN | libc::EPOLLEXCLUSIVE).cast_unsigned(),
        u64: WAKE_UP,
    };
    // SAFETY: system calls on open descriptors and valid memory. PostgreSQL gets its set, `errno` and wait event back as they were,
    // and never sees the pipe's event.
    unsafe {
        if libc::epoll_ctl(set, libc::EPOLL_CTL_ADD, pipe, &raw mut watched) != 0 {
            // The kernel has no room for the entry. Another backend or the walsender releases this commit.
            return sleep();
        }
        let mut ready_count = sleep();
        let errno = *libc::__errno_location();
        let removed = libc::epoll_ctl(set, libc::EPOLL_CTL_DEL, pipe, &raw mut watched);
        assert_eq!(removed, 0, "the entry was added above");
        if ready_count == 1 && (*event).u64 == WAKE_UP {
            // The read fails only if another backend has emptied the pipe.
            let mut bytes = MaybeUninit::<[u8; 4096]>::uninit();
            libc::read(pipe, bytes.as_mut_ptr().cast(), size_of_val(&bytes));
            ready_count = NO_EVENT;
        }
        release(channel.acknowledged);
        pg_sys::my_wait_event_info.write_volatile(WAIT_EVENT_SYNC_REP);
        *libc::__errno_location() = errno;
        ready_count
    }
}

/// Releases the acknowledged commits.
///
/// # Safety
/// This process must have a `PGPROC`, and must not hold `SyncRepLock`.
unsafe fn release(acknowledged: &Acknowledged) {
    let (durable, applied) = (acknowledged.durable.load().raw(), acknowledged.applied.load().raw());
    let positions = [
        (pg_sys::SYNC_REP_WAIT_WRITE as usize, durable),
        (pg_sys::SYNC_REP_WAIT_FLUSH as usize, durable),
        (pg_sys::SYNC_REP_WAIT_APPLY as usize, applied),
    ];
    // SAFETY: the positions are aligned words that only grow, and change with their queues under the lock. The latch of a `PGPROC` may
    // be set at any time.
    unsafe {
        let released_to = |mode: usize| AtomicU64::from_ptr(&raw mut (*pg_sys::WalSndCtl).lsn[mode]);
        let is_released = |&(mode, lsn): &(usize, u64)| lsn <= released_to(mode).load(Ordering::Acquire);
        if positions.iter().all(is_released) {
            return;
        }
        let mut released = Vec::new();
        with_queues(|| {
            for (mode, lsn) in positions {
                released_to(mode).fetch_max(lsn, Ordering::AcqRel);
                released.extend(std::iter::from_fn(|| release_first(mode, lsn)));
            }
        });
        // A backend that wakes may take this one's CPU, so the lock is released first.
        for process in released {
            let latch = &raw mut (*process).procLatch;
            match process == pg_sys::MyProc {
                // `SetLatch` would send a signal. PostgreSQL checks the flag before it sleeps again.
                true => (&raw mut (*latch).is_set).write_volatile(1),
                false => pg_sys::SetLatch(latch),
            }
        }
    }
}

/// Ends the wait of the first process in a queue, if `lsn` covers its commit.
///
/// # Safety
/// This process must hold `SyncRepLock` exclusively.
unsafe fn release_first(mode: usize, lsn: u64) -> Option<*mut PGPROC> {
    // SAFETY: the lock protects the queue and the fields of its members. A member reads its state without the lock, so that is
    // written last.
    unsafe {
        let first = sync_queue::pop_covered(mode, lsn)?;
        let state = AtomicI32::from_ptr(&raw mut (*first).syncRepState);
        state.store(pg_sys::SYNC_REP_WAIT_COMPLETE.cast_signed(), Ordering::Release);
        Some(first)
    }
}

/// # Safety
/// This process must have a `PGPROC`.
unsafe fn is_waiting() -> bool {
    // SAFETY: an aligned word, which PostgreSQL also reads without the lock.
    let state = unsafe { AtomicI32::from_ptr(&raw mut (*pg_sys::MyProc).syncRepState) };
    state.load(Ordering::Acquire) == pg_sys::SYNC_REP_WAITING.cast_signed()
}
