//! How a backend waits between two clients: for a file, or an interrupt.

use std::ffi::{c_int, c_long};
use std::ptr::null_mut;
use std::time::Duration;

use crate::binding::pg_sys;
use crate::version::backends::create_wait_set;

/// See the module.
pub struct WaitSet(*mut pg_sys::WaitEventSet);

impl WaitSet {
    /// The file stays open for as long as anybody waits.
    pub fn on(file: c_int) -> WaitSet {
        // SAFETY: in a backend, which keeps its latch to its end.
        unsafe {
            let events = [
                (pg_sys::WL_LATCH_SET, pg_sys::PGINVALID_SOCKET, pg_sys::MyLatch),
                (pg_sys::WL_EXIT_ON_PM_DEATH, pg_sys::PGINVALID_SOCKET, null_mut()),
                (pg_sys::WL_SOCKET_READABLE, file, null_mut()),
            ];
            let set = create_wait_set(events.len() as c_int);
            for (event, file, latch) in events {
                pg_sys::AddWaitEventToSet(set, event, file, latch, null_mut());
            }
            WaitSet(set)
        }
    }

    /// Until the file can be read, the latch is set, or the time is up. An interrupt may end the process.
    pub fn wait(&self, limit: Option<Duration>) {
        let limit_ms = limit.map_or(-1, |limit| limit.as_millis() as c_long + 1);
        // SAFETY: as PostgreSQL waits for its client (`secure_read`, be-secure.c).
        unsafe {
            let mut event: pg_sys::WaitEvent = std::mem::zeroed();
            pg_sys::WaitEventSetWait(self.0, limit_ms, &raw mut event, 1, pg_sys::PG_WAIT_CLIENT);
            if event.events & pg_sys::WL_LATCH_SET != 0 {
                pg_sys::ResetLatch(pg_sys::MyLatch);
                pg_sys::ProcessClientReadInterrupt(true);
            }
        }
    }
}

impl Drop for WaitSet {
    fn drop(&mut self) {
        // SAFETY: nobody waits on it.
        unsafe { pg_sys::FreeWaitEventSet(self.0) };
    }
}
