//! A process that has flushed WAL notifies the instance process, where it would wake the walsender.
//!
//! After each flush, PostgreSQL sets the latches that the walsenders have registered. The instance's walsender registers a substitute,
//! whose owner always appears to sleep and has an impossible process ID. The signal for that ID becomes a notice.
//!
//! Source: walsender.c (`WalSndWakeup`), latch.c (`SetLatch`) of PostgreSQL 15.

use std::ffi::c_int;
use std::io::Write;

use pgrx::pg_sys;

use crate::server::{log_position, self_check};
use crate::wal::channel;

/// Linux has no process IDs above 2^22.
const SUBSTITUTE_PID: libc::pid_t = libc::pid_t::MAX;

/// Each process has its own copy at the same address, so no flush finds it already set by another.
static mut SUBSTITUTE: pg_sys::Latch = pg_sys::Latch {
    is_set: 0,
    maybe_sleeping: 1,
    is_shared: true,
    owner_pid: SUBSTITUTE_PID,
};

/// Runs in the postmaster.
pub fn install() {
    self_check::replace_import("kill", libc::kill as _, kill as _);
}

/// Sends the wake-ups for flushes to the instance process until this walsender exits. Signals still set its real latch.
///
/// # Safety
/// This process must be a walsender that is streaming.
pub unsafe fn redirect() {
    // SAFETY: only this process writes the aligned pointer, and both of its values are valid in every process.
    unsafe { (&raw mut (*pg_sys::MyWalSnd).latch).write_volatile(&raw mut SUBSTITUTE) };
}

/// The server's `kill`. No signal handler sets the substitute, and no holder of a spinlock.
unsafe extern "C" fn kill(pid: libc::pid_t, signal: c_int) -> c_int {
    let (SUBSTITUTE_PID, libc::SIGURG, Some(channel)) = (pid, signal, channel::get()) else {
        // SAFETY: the server's own call.
        return unsafe { libc::kill(pid, signal) };
    };
    // SAFETY: a variable of this process, which only its main thread uses.
    unsafe { SUBSTITUTE.is_set = 0 };
    // If the pipe is full, the instance process learns the position from a later notice or from the walsender.
    let written = (&channel.notices).write_all(&commit_channel::notice(log_position::flushed()));
    written.map_or(-1, |()| 0)
}
