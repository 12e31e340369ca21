//! A process that has flushed WAL notifies the instance process, where it would wake the walsender.
//!
//! The signal for the walsender's substitute (`version/flush_wakeup.rs`) becomes a notice.

use std::ffi::c_int;
use std::io::Write;

use crate::memory::shared_memory;
use crate::server::{log_position, self_check};
use crate::version::flush_wakeup::{self, SUBSTITUTE_PID};
use crate::wal::channel;

/// Runs in the postmaster.
pub fn install() {
    self_check::replace_import("kill", libc::kill as _, kill as _);
}

/// Sends the wake-ups for flushes to the instance process. Signals still set this walsender's latch.
///
/// # Safety
/// This process must be a walsender that is streaming.
pub unsafe fn redirect() {
    // SAFETY: see above. The memory is reserved for the substitute.
    if unsafe { flush_wakeup::substitute(shared_memory::walsender_substitute()) } {
        notify();
    }
}

/// The server's `kill`. No signal handler sets the substitute, and no holder of a spinlock.
unsafe extern "C" fn kill(pid: libc::pid_t, signal: c_int) -> c_int {
    if (pid, signal) != (SUBSTITUTE_PID, libc::SIGURG) {
        // SAFETY: the server's own call.
        return unsafe { libc::kill(pid, signal) };
    }
    // SAFETY: only `SetLatch` on the substitute sends this signal.
    unsafe { flush_wakeup::rearm(shared_memory::walsender_substitute()) };
    notify();
    0
}

fn notify() {
    if let Some(channel) = channel::get() {
        // If the pipe is full, the instance process learns the position from a later notice or from the walsender.
        let _ = (&channel.notices).write_all(&commit_channel::notice(log_position::flushed()));
    }
}
