//! The server's `epoll_wait`: each wait of a child of the postmaster for a latch or a socket.

use std::ffi::c_int;

use crate::configuration::settings;
use crate::server::{parent_death, self_check};
use crate::session::early_release;
use crate::wal::commit_wait;

/// Patches the import, if an instance process has started this server. Runs in the postmaster.
pub fn install() {
    if settings::instance_pid().is_some() {
        self_check::replace_import("epoll_wait", libc::epoll_wait as _, dispatch as _);
    }
}

unsafe extern "C" fn dispatch(set: c_int, events: *mut libc::epoll_event, count: c_int, limit_ms: c_int) -> c_int {
    if early_release::before_sleep() {
        return commit_wait::NO_EVENT;
    }
    // SAFETY: the server's own arguments.
    unsafe { commit_wait::around(set, events, count, || parent_death::sleep(set, events, count, limit_ms)) }
}
