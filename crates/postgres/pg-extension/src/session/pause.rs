//! Reports whether the server can stop without any client noticing, and holds new requests until it has.
//!
//! Invariant: a backend publishes that it is busy before it looks for a hold, and the holder publishes the hold before it looks at the
//! backends. So either the holder sees a busy backend and gives up, or that backend leaves its client's request unread.

use std::collections::BTreeSet;
use std::ffi::{c_char, c_int};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

use pg_session::PinReason;
use pg_settings::pause::{HOLD_LOGIN, OBSERVE_LOGIN};
use rustix::time::{ClockId, clock_gettime};

use crate::binding::{pg_guard, pg_guard_ffi_boundary, pg_sys};
use crate::memory::shared_memory;
use crate::server::process;
use crate::session::client_places::{self, Client};
use crate::session::send_guard::METHODS;

/// How long the idle backends may take to confirm a hold.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
const CONFIRMATION_POLL: Duration = Duration::from_millis(1);
const DATA_ROW: c_char = b'D' as c_char;

/// What a client's backend does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It logs a client in, serves a request, has a transaction, or waits in the pool.
    Busy,
    /// Its session is between transactions, and would survive the server.
    Idle,
    /// It has also saved all of its session, and reads nothing until the hold ends.
    Held,
    /// No proxy would keep its session.
    Unkept,
    /// A preloaded library may have state for its session.
    Preloaded,
    Pinned(PinReason),
}

impl State {
    /// The process ID tells a backend's state from what an earlier process has left in its place.
    fn encode(self, pid: i32) -> u64 {
        let number = match self {
            State::Busy => 0,
            State::Idle => 1,
            State::Held => 2,
            State::Unkept => 3,
            State::Preloaded => 4,
            State::Pinned(reason) => 5 + reason as u64,
        };
        u64::from(pid.cast_unsigned()) << 8 | number
    }

    fn decode(word: u64, pid: i32) -> State {
        let plain = [State::Idle, State::Held, State::Unkept, State::Preloaded];
        let mut all = plain.into_iter().chain(PinReason::ALL.map(State::Pinned));
        all.find(|state| state.encode(pid) == word).unwrap_or(State::Busy)
    }
}

/// Publishes the state of this backend.
pub fn publish(state: State) {
    // SAFETY: a backend with a client has a `PGPROC`, which is in PostgreSQL's array.
    let number = unsafe { pg_sys::MyProc.offset_from((*pg_sys::ProcGlobal).allProcs) };
    if let Some(own) = shared_memory::client_states().get(number as usize) {
        own.0.store(state.encode(process::pid()), SeqCst);
    }
}

/// Restarts the server's idle time. The coarse clock lets most calls leave the shared cache line unchanged.
pub fn note_activity() {
    let (active_at, now) = (&shared_memory::pause_state().active_at_ms, now_ms());
    if active_at.load(Relaxed) < now {
        active_at.fetch_max(now, Relaxed);
    }
}

/// Whether new requests have to wait.
pub fn is_held() -> bool {
    shared_memory::pause_state().holder.load(SeqCst) != 0
}

/// Returns when the hold has ended. If the server stops instead, `take_interrupts` ends the process.
pub fn wait_while_held(take_interrupts: impl Fn()) {
    while is_held() {
        take_interrupts();
        // SAFETY: the latch of this process.
        unsafe {
            let events = pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_EXIT_ON_PM_DEATH;
            // An interrupt's handler may have reset the latch, hence the timeout.
            pg_sys::WaitLatch(pg_sys::MyLatch, events as c_int, 100, pg_sys::PG_WAIT_CLIENT);
            pg_sys::ResetLatch(pg_sys::MyLatch);
        }
    }
    take_interrupts();
}

/// Answers the instance process, if the user name of its login asks for that.
pub fn answer(user: &[u8]) {
    let obstacles = match user {
        _ if user.starts_with(HOLD_LOGIN.as_bytes()) => hold(),
        _ if user.starts_with(OBSERVE_LOGIN.as_bytes()) => obstacles(),
        _ => return,
    };
    let idle_ms = now_ms().saturating_sub(shared_memory::pause_state().active_at_ms.load(SeqCst));
    for text in [idle_ms.to_string()].into_iter().chain(obstacles) {
        let row = [
            &1_u16.to_be_bytes()[..],
            &(text.len() as u32).to_be_bytes(),
            text.as_bytes(),
        ]
        .concat();
        // SAFETY: PostgreSQL's own function copies the bytes. If the client has gone, the login fails next.
        unsafe { pg_guard_ffi_boundary(|| ((*METHODS).putmessage)(DATA_ROW, row.as_ptr().cast(), row.len())) };
    }
}

/// Returns no obstacle only if every backend is held. In a fast shutdown a walsender, which this process is, outlives them all.
fn hold() -> BTreeSet<String> {
    let found = obstacles();
    if !found.is_empty() {
        return found;
    }
    // SAFETY: the function lives as long as the library.
    unsafe { pg_sys::before_shmem_exit(Some(release_at_exit), pg_sys::Datum::null()) };
    // This takes over from an earlier holder that has been abandoned and has not exited yet.
    shared_memory::pause_state().holder.store(process::pid(), SeqCst);
    client_places::wake_all();
    let (began, active_at) = (Instant::now(), &shared_memory::pause_state().active_at_ms);
    let active_before = active_at.load(SeqCst);
    while backends().any(|(_, state)| state != State::Held) {
        if CONFIRMATION_TIMEOUT < began.elapsed() || active_before != active_at.load(SeqCst) {
            release();
            return BTreeSet::from(["active sessions".to_owned()]);
        }
        std::thread::sleep(CONFIRMATION_POLL);
    }
    BTreeSet::new()
}

fn release() {
    if shared_memory::pause_state()
        .holder
        .compare_exchange(process::pid(), 0, SeqCst, SeqCst)
        .is_ok()
    {
        client_places::wake_all();
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn release_at_exit(_code: c_int, _argument: pg_sys::Datum) {
    release();
}

fn backends() -> impl Iterator<Item = (Client, State)> {
    client_places::all()
        .zip(shared_memory::client_states())
        .filter_map(|(client, word)| {
            let state = State::decode(word.0.load(SeqCst), client.as_ref()?.pid);
            Some((client?, state))
        })
}

fn obstacles() -> BTreeSet<String> {
    let obstacle = |(client, state): (Client, State)| match state {
        State::Idle | State::Held => None,
        State::Busy if client.transaction != 0 => Some("open transactions".to_owned()),
        State::Busy => Some("active sessions".to_owned()),
        State::Unkept => Some("sessions that the endpoint cannot keep".to_owned()),
        State::Preloaded => Some("pinned sessions (preloaded)".to_owned()),
        State::Pinned(reason) => Some(format!("pinned sessions ({})", reason.name())),
    };
    backends().filter_map(obstacle).collect()
}

fn now_ms() -> u64 {
    let now = clock_gettime(ClockId::MonotonicCoarse);
    (now.tv_sec * 1000 + now.tv_nsec / 1_000_000).cast_unsigned()
}
