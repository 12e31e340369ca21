//! PostgreSQL does not outlive its instance process, and no process of it outlives the postmaster.
//!
//! A fenced writer whose backends still answered would show commits that nobody acknowledged. So the kernel kills the
//! postmaster with the instance process, and each child with the postmaster. The kernel's promise covers only deaths
//! after it was asked, hence the parent's pid is compared afterwards.
//!
//! The one exception is a backend that waits for a failover. The kernel needs milliseconds to take a process apart, while all writes
//! wait for the processor. So that backend only gives up what others wait for, its files and the page cache, and ends a little later.
//!
//! Invariant: a process that outlives the postmaster runs no more code of PostgreSQL's than the end of that wait.
//!
//! Source: pmsignal.c (`PostmasterDeathSignalInit`), latch.c (`WaitEventSetWaitBlock`) of PostgreSQL 15.

use std::ffi::{c_int, c_uint, c_ulong};
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use pgrx::pg_sys;

use crate::{cache_memory, errors, self_check, settings};

/// The first backend that waited for a failover ends so long after the postmaster. The next writer has its first commits by then.
const LINGER_MIN: Duration = Duration::from_millis(100);
/// The others follow in so many steps, so that no commit waits for all of them.
const LINGER_STEPS: u32 = 40;
const LINGER_STEP: Duration = Duration::from_millis(5);

/// Who forks, noted right before: a child inherits the note.
static FORKING: AtomicI32 = AtomicI32::new(0);

/// Arms the postmaster, and every child it will fork. Does nothing without `borealis.instance_pid`.
pub fn tie_to_instance_process() {
    let Some(instance) = settings::instance_pid() else {
        return;
    };
    // SAFETY: plain system calls without memory; the handler only makes system calls and reads an atomic, all of them
    // async-signal-safe, as a child between fork and exec must.
    let (armed, registered) = unsafe { (arm(), libc::pthread_atfork(Some(note_parent), None, Some(arm_child))) };
    if !armed || registered != 0 {
        errors::die(
            "cannot ask the kernel to be killed with the instance process".to_owned(),
            "",
        );
    }
    self_check::replace_import("prctl", libc::prctl as _, stay_armed as _);
    // SAFETY: no arguments, no memory.
    let parent = unsafe { libc::getppid() };
    if parent != instance {
        errors::die(
            format!("process {parent} started this server, not the instance process {instance}"),
            "Start it with \"borealis up\", which starts it as its own child.",
        );
    }
}

/// The server's `prctl`. Each child asks for another signal when it begins, and would go on with its work when that comes.
unsafe extern "C" fn stay_armed(
    option: c_int,
    first: c_ulong,
    second: c_ulong,
    third: c_ulong,
    fourth: c_ulong,
) -> c_int {
    match option {
        libc::PR_SET_PDEATHSIG => 0,
        // SAFETY: the server's own call.
        _ => unsafe { libc::prctl(option, first, second, third, fourth) },
    }
}

/// A backend waits for its latch for so long at most, and shows that as `event`. Never returns if the postmaster dies meanwhile.
pub fn wait_for_failover(limit_ms: i64, event: u32) {
    // SAFETY: the latch and a plain variable of this process, and system calls without memory. PostgreSQL sees the postmaster's death
    // by a pipe. Nobody is left then who would miss an orderly end.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, 0 as c_ulong);
        let events = pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_POSTMASTER_DEATH;
        if pg_sys::WaitLatch(pg_sys::MyLatch, events as c_int, limit_ms, event) == pg_sys::WL_POSTMASTER_DEATH as c_int
        {
            linger();
        }
        if !arm() || libc::getppid() != pg_sys::PostmasterPid {
            libc::_exit(1);
        }
        pg_sys::ResetLatch(pg_sys::MyLatch);
    }
}

/// To its client, the endpoint and the next writer, this process has ended as soon as it has no files. Without `close_range` (before
/// Linux 5.9) it ends at once.
fn linger() -> ! {
    // SAFETY: no handler runs any more, and nothing below uses a file or the page cache.
    unsafe {
        let mut all = MaybeUninit::uninit();
        libc::sigfillset(all.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, all.as_ptr(), ptr::null_mut());
        cache_memory::unmap();
        if libc::syscall(libc::SYS_close_range, 0, c_uint::MAX, 0) == 0 {
            std::thread::sleep(LINGER_MIN + std::process::id() % LINGER_STEPS * LINGER_STEP);
        }
        libc::_exit(1)
    }
}

/// SAFETY: may be called anywhere; `prctl` with these arguments touches no memory.
unsafe fn arm() -> bool {
    // SAFETY: see above.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as c_ulong) == 0 }
}

/// Runs in the process that forks, right before.
unsafe extern "C" fn note_parent() {
    // SAFETY: no arguments, no memory.
    FORKING.store(unsafe { libc::getpid() }, Ordering::Relaxed);
}

/// Runs in every new process, right after the fork.
unsafe extern "C" fn arm_child() {
    // SAFETY: only async-signal-safe system calls.
    unsafe {
        // Another parent than the one that forked us: it died before we asked, and another process adopted us.
        if !arm() || libc::getppid() != FORKING.load(Ordering::Relaxed) {
            libc::_exit(1);
        }
    }
}
