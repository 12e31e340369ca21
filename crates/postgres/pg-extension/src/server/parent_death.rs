//! PostgreSQL does not outlive its instance process, and no process of it outlives the postmaster.
//!
//! A fenced writer whose backends still answered would show commits that nobody acknowledged. So the kernel kills the
//! postmaster with the instance process, and each child with the postmaster. The kernel's promise covers only deaths
//! after it was asked, hence the parent's pid is compared afterwards.
//!
//! The one exception is a child that sleeps while an orderly failover is expected. The kernel needs milliseconds to take a process
//! apart, and all writes would wait for that. So this child only gives up what others need, its files and the page cache, and ends later.
//!
//! Invariant: a process that outlives the postmaster never returns from that sleep.
//!
//! Source: pmsignal.c (`PostmasterDeathSignalInit`), latch.c (`WaitEventSetWaitBlock`) of PostgreSQL 15.

use std::ffi::{c_int, c_uint, c_ulong};
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use rustix::process::{Pid, getpid, getppid};

use crate::binding::pg_sys;
use crate::configuration::settings;
use crate::memory::cache_memory;
use crate::server::{errors, self_check};
use crate::session::drain;

/// The first child that slept through a failover ends so long after the postmaster. The next writer has its first commits by then.
const LINGER_MIN: Duration = Duration::from_millis(100);
/// The others follow in so many steps, so that no commit waits for all of them.
const LINGER_STEPS: u32 = 40;
const LINGER_STEP: Duration = Duration::from_millis(5);
/// From the end of the instance process to that of its server, on a busy host.
const KILL_LIMIT: Duration = Duration::from_secs(2);

unsafe extern "C" {
    fn PostmasterIsAliveInternal() -> bool;
}

/// Who forks, noted right before: a child inherits the note.
static FORKING: AtomicI32 = AtomicI32::new(0);

/// Arms the postmaster, and every child it will fork. Does nothing without `borealis.instance_pid`.
pub fn end_with_instance_process() {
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
    let parent = parent_pid();
    if parent != instance {
        errors::die(
            format!("process {parent} started this server, not the instance process {instance}"),
            "Start it with \"borealis up\", which starts it as its own child.",
        );
    }
}

/// Before this process reports that the instance process is gone. The kernel closes that one's sockets some milliseconds before it
/// kills this one, whose client shall hear what every other hears of a server's end.
pub fn await_kill() {
    if settings::instance_pid().is_some() {
        std::thread::sleep(KILL_LIMIT);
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

/// Calls `epoll_wait`. The postmaster's death ends the wait, by a pipe in the `set`.
///
/// # Safety
/// The arguments must be those of the server's call.
pub unsafe fn sleep(set: c_int, events: *mut libc::epoll_event, count: c_int, limit_ms: c_int) -> c_int {
    // SAFETY: the server's own arguments, plain variables of this process, and system calls without memory; `errno` is put back.
    // Nobody who would miss an orderly end is left after the postmaster.
    unsafe {
        if !pg_sys::IsUnderPostmaster || !drain::expects_failover() {
            return libc::epoll_wait(set, events, count, limit_ms);
        }
        libc::prctl(libc::PR_SET_PDEATHSIG, 0 as c_ulong);
        let ready_count = libc::epoll_wait(set, events, count, limit_ms);
        let errno = *libc::__errno_location();
        if !PostmasterIsAliveInternal() {
            linger();
        }
        if !arm() || parent_pid() != pg_sys::PostmasterPid {
            libc::_exit(1);
        }
        *libc::__errno_location() = errno;
        ready_count
    }
}

/// To its client, the endpoint and the next writer, this process has ended as soon as it has no files. Without `close_range` (before
/// Linux 5.9) it ends at once.
fn linger() -> ! {
    // SAFETY: no handler runs any more, and the process has no use for a file or the page cache.
    unsafe {
        let mut all = MaybeUninit::uninit();
        libc::sigfillset(all.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, all.as_ptr(), ptr::null_mut());
        cache_memory::give_up();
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

/// A bare system call, which is async-signal-safe.
fn parent_pid() -> libc::pid_t {
    Pid::as_raw(getppid())
}

/// Runs in the process that forks, right before.
unsafe extern "C" fn note_parent() {
    FORKING.store(getpid().as_raw_pid(), Ordering::Relaxed);
}

/// Runs in every new process, right after the fork.
unsafe extern "C" fn arm_child() {
    // SAFETY: only async-signal-safe system calls.
    unsafe {
        // Another parent than the one that forked us: it died before we asked, and another process adopted us.
        if !arm() || parent_pid() != FORKING.load(Ordering::Relaxed) {
            libc::_exit(1);
        }
    }
}
