//! A client's statement begins only while the writer holds the read lease (`docs/internals/protocol.md`).
//!
//! Without the lease another writer may have acknowledged commits that this server does not have. The statement waits until the
//! lease is renewed, the client cancels it, or the instance process ends the server.

use std::ffi::{OsStr, c_int};
use std::fs::File;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use lease_deadline::{POLL_INTERVAL, Permits, VARIABLE};

use crate::binding::pg_sys;
use crate::server::memory_access::map_read_only;
use crate::server::wait_events::READ_LEASE;
use crate::server::{errors, process};

static PERMITS: OnceLock<&Permits> = OnceLock::new();

/// Maps the deadline, if an instance process has started this server. Runs in the postmaster.
pub fn install() {
    if let Some(path) = std::env::var_os(VARIABLE) {
        let fail = |error| errors::die(format!("cannot map the read lease {}: {error}", path.display()), "");
        PERMITS.get_or_init(|| map(&path).unwrap_or_else(fail));
    }
}

fn map(path: &OsStr) -> std::io::Result<&'static Permits> {
    // SAFETY: the instance process never truncates the file, and any bytes are valid.
    unsafe { map_read_only(&File::open(path)?) }
}

/// Whether the server has the lease, or needs none.
pub fn is_held() -> bool {
    PERMITS.get().is_none_or(|permits| permits.deadline.is_ahead())
}

/// Precedes every statement.
#[inline]
pub fn wait() {
    let Some(permits) = PERMITS.get() else { return };
    while !permits.deadline.is_ahead() && process::backend_type() == pg_sys::BackendType::B_BACKEND {
        let events = pg_sys::WL_LATCH_SET | pg_sys::WL_TIMEOUT | pg_sys::WL_EXIT_ON_PM_DEATH;
        // SAFETY: the latch belongs to this process.
        unsafe {
            pg_sys::WaitLatch(
                pg_sys::MyLatch,
                events as c_int,
                POLL_INTERVAL.as_millis() as i64,
                READ_LEASE.number(),
            );
            pg_sys::ResetLatch(pg_sys::MyLatch);
        }
        pg_sys::check_for_interrupts();
    }
}

/// Whether growth has to be refused. The instance process says so in the same file.
pub fn is_volume_full() -> bool {
    PERMITS
        .get()
        .is_some_and(|permits| permits.is_full.load(Ordering::Relaxed) != 0)
}
