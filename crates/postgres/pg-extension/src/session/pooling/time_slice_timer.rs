//! Tells of a time slice that is not short, from a signal's handler: whatever the backend is doing.
//!
//! Time in which the backend only waits for a processor does not count, since no other backend would get one either. PostgreSQL's own
//! timeouts would not do: an error disables them.

use std::ffi::c_int;
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8};

use crate::binding::pg_sys;

/// A time slice is not short if it lasts from one tick to the next, and the backend has slept in between, or worked for half of that time.
const TICK_US: i64 = 10_000;
/// PostgreSQL has no use for it.
const SIGNAL: c_int = libc::SIGVTALRM;

const NO_TIME_SLICE: u8 = 0;
const BEGUN: u8 = 1;
const TICKED: u8 = 2;

static TIME_SLICE: AtomicU8 = AtomicU8::new(NO_TIME_SLICE);
static IS_SET: AtomicBool = AtomicBool::new(false);
/// At the time slice's first tick: how often the backend had slept, and how long it had worked.
static SLEEPS: AtomicI64 = AtomicI64::new(0);
static WORKED_US: AtomicI64 = AtomicI64::new(0);
static TIMER: OnceLock<Option<Timer>> = OnceLock::new();

struct Timer {
    /// A `timer_t`.
    id: usize,
    on_long_time_slice: fn() -> bool,
}

/// `on_long_time_slice` is safe in a signal handler, and is called with each tick until it gives `true`. `false`: the kernel has no timer.
pub(super) fn install(on_long_time_slice: fn() -> bool) -> bool {
    // SAFETY: a timer of this process, whose signal has a handler before it is set.
    let make = || unsafe {
        pg_sys::pqsignal(SIGNAL, Some(on_tick));
        let (mut event, mut id): (libc::sigevent, _) = (std::mem::zeroed(), null_mut());
        (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, SIGNAL);
        let is_made = libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut id) == 0;
        let id = id as usize;
        is_made.then_some(Timer { id, on_long_time_slice })
    };
    TIMER.get_or_init(make).is_some()
}

/// Short time slices share a tick, so that most of them cost no call of the kernel.
pub(super) fn begin_time_slice() {
    TIME_SLICE.store(BEGUN, SeqCst);
    if !IS_SET.swap(true, SeqCst) {
        set();
    }
}

pub(super) fn end_time_slice() {
    TIME_SLICE.store(NO_TIME_SLICE, SeqCst);
}

fn set() {
    // SAFETY: the timer that was made, and a valid time: that cannot fail.
    unsafe {
        let mut once: libc::itimerspec = std::mem::zeroed();
        once.it_value.tv_nsec = 1000 * TICK_US;
        if let Some(Some(timer)) = TIMER.get() {
            libc::timer_settime(timer.id as libc::timer_t, 0, &raw const once, null_mut());
        }
    }
}

/// How often the backend has slept, and how long it has worked.
fn usage() -> (i64, i64) {
    // SAFETY: a plain question, which cannot fail.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage);
        usage
    };
    let [own, kernels] = [usage.ru_utime, usage.ru_stime].map(|time| 1_000_000 * time.tv_sec + time.tv_usec);
    (usage.ru_nvcsw, own + kernels)
}

/// Gives whether a further one is wanted.
fn tick() -> bool {
    let time_slice = TIME_SLICE.load(SeqCst);
    if time_slice == NO_TIME_SLICE {
        return false;
    }
    let (sleeps, worked_us) = usage();
    if time_slice == BEGUN {
        SLEEPS.store(sleeps, SeqCst);
        WORKED_US.store(worked_us, SeqCst);
        TIME_SLICE.store(TICKED, SeqCst);
        return true;
    }
    let is_long = SLEEPS.load(SeqCst) < sleeps || WORKED_US.load(SeqCst) + TICK_US / 2 <= worked_us;
    !(is_long && matches!(TIMER.get(), Some(Some(timer)) if (timer.on_long_time_slice)()))
}

unsafe extern "C-unwind" fn on_tick(_number: c_int) {
    // SAFETY: this thread's own variable, which is put back.
    let errno = unsafe { *libc::__errno_location() };
    match tick() {
        true => set(),
        false => IS_SET.store(false, SeqCst),
    }
    // SAFETY: as above.
    unsafe { *libc::__errno_location() = errno };
}
