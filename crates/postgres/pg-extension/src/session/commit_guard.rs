//! A commit is not reported without its quorum, unless both the cluster and the session have asked for that (`asynchronous`).
//!
//! PostgreSQL waits for its synchronous standby, the instance process, before it shows a commit to anybody. But a session
//! may turn that wait off, a cancel or a terminate cuts it short with a mere warning, and then the transaction is visible
//! and reported while the volume may lose it. So before every commit, those of prepared transactions by a statement
//! (`utility_statements`) or by a subscription's worker (`subscriptions`) among them:
//!
//! - `synchronous_commit` is raised to `on`, except for such an asynchronous commit;
//! - SIGINT and SIGTERM are held back until the commit is over. On SIGTERM the client's connection is shut, so that no answer
//!   ever leaves, unless the next server is to answer it (`pooling`); the transaction stays invisible until its quorum;
//! - a process whose wait the postmaster's death cut short, a moment before the kernel kills it as well (`parent_death`), ends at once:
//!   it would go on, and a subscription's worker would tell its publisher that it needs the transaction no more.
//!
//! `transaction_timeout` needs no guard: it sets neither of the flags that end the wait.
//!
//! Invariants:
//! - Between `hold` and `release` neither `QueryCancelPending` nor `ProcDiePending` becomes set by a signal.
//! - A process whose wait for the quorum was cut short does nothing any more, not even a worker of a subscription.

mod asynchronous;
mod subscriptions;

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize, Ordering};

use units::Lsn;

use crate::binding::pg_sys::{self, SyncCommitLevel, XactEvent};
use crate::server::{log_position, process, unguarded};
use crate::session::{client_socket, pooling};

const WANTED: c_int = SyncCommitLevel::SYNCHRONOUS_COMMIT_REMOTE_FLUSH as c_int;
/// No value of `synchronous_commit`: nothing to put back.
const UNCHANGED: c_int = -1;

static HELD: AtomicBool = AtomicBool::new(false);
static SESSION_LEVEL: AtomicI32 = AtomicI32::new(UNCHANGED);

/// A signal that is held back, and who handled it before us.
struct Signal {
    number: c_int,
    previous: AtomicUsize,
    /// PostgreSQL's own handler. That of a library, such as PostGIS, is `previous` instead, and calls ours in its place.
    first: AtomicUsize,
    is_forwarding: AtomicBool,
    arrived: AtomicBool,
}

static SIGNALS: [Signal; 2] = [Signal::new(libc::SIGINT), Signal::new(libc::SIGTERM)];

impl Signal {
    const fn new(number: c_int) -> Signal {
        Signal {
            number,
            previous: AtomicUsize::new(0),
            first: AtomicUsize::new(0),
            is_forwarding: AtomicBool::new(false),
            arrived: AtomicBool::new(false),
        }
    }

    /// Puts our handler before the process's own.
    fn wrap(&self) {
        // SAFETY: both calls get valid structures. The handler that is put in does only what a handler may; with the
        // mask and flags of the one it replaces.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            let known = libc::sigaction(self.number, std::ptr::null(), &raw mut action) == 0;
            let handler = action.sa_sigaction;
            let ours = on_signal as *const () as usize;
            if !known || handler == ours || handler == libc::SIG_DFL || handler == libc::SIG_IGN {
                return;
            }
            if self.previous.load(Ordering::SeqCst) == 0 {
                self.first.store(handler, Ordering::SeqCst);
            }
            self.previous.store(handler, Ordering::SeqCst);
            action.sa_sigaction = ours;
            libc::sigaction(self.number, &raw const action, std::ptr::null_mut());
        }
    }

    fn forward(&self) {
        let is_nested = self.is_forwarding.swap(true, Ordering::SeqCst);
        let handler = if is_nested { &self.first } else { &self.previous }.load(Ordering::SeqCst);
        // SAFETY: the address came from `sigaction`, of a handler of PostgreSQL or of a library, all of which take the number.
        unsafe { std::mem::transmute::<usize, extern "C" fn(c_int)>(handler)(self.number) };
        self.is_forwarding.store(is_nested, Ordering::SeqCst);
    }
}

/// Runs as signal handler: atomics and system calls.
extern "C" fn on_signal(number: c_int) {
    let Some(signal) = SIGNALS.iter().find(|signal| signal.number == number) else {
        return;
    };
    if number == libc::SIGINT {
        pooling::note_interrupt();
    }
    if !HELD.load(Ordering::SeqCst) {
        return signal.forward();
    }
    signal.arrived.store(true, Ordering::SeqCst);
    if number == libc::SIGTERM
        && let Some(socket) = client_socket::own()
        && !pooling::outlives_server()
    {
        // SAFETY: shuts a socket down without closing it; harmless if it is shut already. `errno` is put back, as a
        // handler must.
        unsafe {
            let errno = libc::__errno_location();
            let saved = *errno;
            libc::shutdown(socket, libc::SHUT_RDWR);
            *errno = saved;
        }
    }
}

/// Guards a commit from its beginning to its end.
pub fn on_transaction_event(event: XactEvent::Type) {
    match event {
        XactEvent::XACT_EVENT_PRE_COMMIT | XactEvent::XACT_EVENT_PRE_PREPARE => {
            subscriptions::watch();
            if may_have_new_handlers() {
                SIGNALS.iter().for_each(Signal::wrap);
            }
            hold_signals();
            if event == XactEvent::XACT_EVENT_PRE_PREPARE || !asynchronous::begin() {
                raise_level();
            }
        }
        XactEvent::XACT_EVENT_COMMIT | XactEvent::XACT_EVENT_PREPARE => {
            if let Some(end) = asynchronous::finish() {
                await_quorum(end);
            }
            end_if_cut_short();
            release();
        }
        XactEvent::XACT_EVENT_ABORT => {
            asynchronous::abort();
            release();
        }
        _ => {}
    }
}

/// Whether the signal handlers have to be checked for this commit. A client's backend sets them before its first transaction. Only a
/// third-party library can replace them later, which matters only to a transaction that has written.
fn may_have_new_handlers() -> bool {
    let has_written = || unguarded::GetTopFullTransactionIdIfAny().value != 0;
    process::backend_type() != pg_sys::BackendType::B_BACKEND
        || SIGNALS
            .iter()
            .any(|signal| signal.previous.load(Ordering::Relaxed) == 0)
        || (has_written() && !pooling::has_only_known_libraries())
}

/// From here on a commit cannot be cut short. May raise an error: the last chance for a cancel that came before.
pub fn hold() {
    SIGNALS.iter().for_each(Signal::wrap);
    hold_signals();
    raise_level();
}

/// Waits until the WAL is durable up to `end`, as a commit does. Only for handlers of the commit event, while signals are held back.
pub fn await_quorum(end: Lsn) {
    raise_level();
    log_position::flush(end);
    // SAFETY: `CommitTransaction` still holds interrupts off, as this function requires.
    unsafe { pg_sys::SyncRepWaitForLSN(end.raw(), true) };
}

fn hold_signals() {
    if HELD.load(Ordering::SeqCst) {
        // What it was held for, the end of a prepared transaction, has no event of its own.
        end_if_cut_short();
    }
    HELD.store(true, Ordering::SeqCst);
    // What arrived before must not be pending during the wait either.
    if is_interrupt_pending() {
        HELD.store(false, Ordering::SeqCst);
        // SAFETY: a place before the commit where PostgreSQL checks for interrupts itself.
        unsafe { pg_sys::ProcessInterrupts() };
        HELD.store(true, Ordering::SeqCst);
        take_over_pending();
    }
}

fn raise_level() {
    // SAFETY: a plain variable of this process.
    let level = unsafe { pg_sys::synchronous_commit };
    if level < WANTED {
        SESSION_LEVEL.store(level, Ordering::SeqCst);
        set_level(WANTED);
    }
}

/// Ends this process if its wait for the quorum was cut short. No signal sets `ProcDiePending` during the hold; only the death
/// of the postmaster does (`SyncRepWaitForLSN` in syncrep.c), without `InterruptPending`, so that the process would go on
/// for as long as it finds something to do.
fn end_if_cut_short() {
    // SAFETY: a plain variable of this process. Nobody is left who would miss what an orderly end cleans up: without the
    // postmaster, every process of the server ends.
    unsafe {
        if HELD.load(Ordering::SeqCst) && (&raw const pg_sys::ProcDiePending).read_volatile() != 0 {
            libc::_exit(1);
        }
    }
}

/// Sets `synchronous_commit` for this commit only: `release` puts it back, before PostgreSQL undoes `SET LOCAL`. The
/// function is the setting's assign hook, which keeps what is waited for in a variable of its own (syncrep.c).
fn set_level(level: c_int) {
    // SAFETY: a plain variable of this process, and a function that sets another one; both take any level.
    unsafe {
        pg_sys::synchronous_commit = level;
        pg_sys::assign_synchronous_commit(level, std::ptr::null_mut());
    }
}

fn is_interrupt_pending() -> bool {
    // SAFETY: plain variables, set by signal handlers of this thread.
    unsafe {
        (&raw const pg_sys::QueryCancelPending).read_volatile() != 0
            || (&raw const pg_sys::ProcDiePending).read_volatile() != 0
    }
}

/// Turns what is still pending, where interrupts are held off, into what arrived during the hold.
fn take_over_pending() {
    // SAFETY: plain variables; the handlers that set them are held back now.
    unsafe {
        for (pending, signal) in [&raw mut pg_sys::QueryCancelPending, &raw mut pg_sys::ProcDiePending]
            .into_iter()
            .zip(&SIGNALS)
        {
            if pending.replace(0) != 0 {
                signal.arrived.store(true, Ordering::SeqCst);
            }
        }
    }
}

/// The commit is over, or given up: lets through what was held back. Raises nothing.
pub fn release() {
    let level = SESSION_LEVEL.load(Ordering::Relaxed);
    if level != UNCHANGED {
        SESSION_LEVEL.store(UNCHANGED, Ordering::Relaxed);
        set_level(level);
    }
    HELD.store(false, Ordering::SeqCst);
    for signal in &SIGNALS {
        if signal.arrived.load(Ordering::SeqCst) && signal.arrived.swap(false, Ordering::SeqCst) {
            signal.forward();
        }
    }
}
