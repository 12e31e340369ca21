//! The library's wait events, and the names of all wait events in Performance Insights.
//!
//! PostgreSQL 15 has no names for the events of extensions, so `pg_stat_activity` calls each of them `Extension`.

use pgrx::pg_sys;

use crate::server::c_string;

/// A process that evicts a page waits for room in the overlay.
pub const OVERLAY_SPACE: u32 = pg_sys::PG_WAIT_EXTENSION | 0xB1;
/// A new transaction waits for a planned failover.
pub const SWITCHOVER: u32 = pg_sys::PG_WAIT_EXTENSION | 0xB0;
/// A statement waits for the read lease.
pub const READ_LEASE: u32 = pg_sys::PG_WAIT_EXTENSION | 0xB7;
/// A parallel query waits for the storage nodes.
pub const STORAGE_SCAN: u32 = pg_sys::PG_WAIT_EXTENSION | 0xB8;
/// A statement waits for a model, a Lambda function or S3.
pub const MODEL_GATEWAY: u32 = pg_sys::PG_WAIT_EXTENSION | 0xB9;
/// A process waits for a page from a storage node, where stock PostgreSQL reads a file.
pub const STORAGE_READ: u32 = pg_sys::WaitEventIO::WAIT_EVENT_DATA_FILE_READ;

/// The event that this process has reported. In a patched import, it tells what the server's call is for.
#[inline]
pub fn current() -> u32 {
    // SAFETY: always points to a word of this process's own (`pgstat_report_wait_start`).
    unsafe { pg_sys::my_wait_event_info.read_volatile() }
}

/// Shows a wait event for this process until it is dropped.
pub struct ShownWait(());

impl ShownWait {
    /// Begins the wait.
    pub fn begin(event: u32) -> ShownWait {
        // SAFETY: points to a word of this process's own (`pgstat_report_wait_start`); others read it at any time.
        unsafe { pg_sys::my_wait_event_info.write_volatile(event) };
        ShownWait(())
    }
}

impl Drop for ShownWait {
    fn drop(&mut self) {
        // SAFETY: as above.
        unsafe { pg_sys::my_wait_event_info.write_volatile(0) };
    }
}

/// An event as `TYPE:NAME`. The wait for a commit's write quorum has Aurora's name.
pub fn name(event: u32) -> String {
    let own = match event {
        0 => load_sample::CPU,
        OVERLAY_SPACE => "IO:OverlaySpace",
        STORAGE_SCAN => "IO:ParallelQuery",
        MODEL_GATEWAY => "Extension:ModelGateway",
        SWITCHOVER => "IPC:Switchover",
        READ_LEASE => "IPC:ReadLease",
        pg_sys::WaitEventIPC::WAIT_EVENT_SYNC_REP => "IO:XactSync",
        _ => {
            // SAFETY: both functions return a lasting string for any event that a process has reported.
            let (kind, name) = unsafe {
                (
                    pg_sys::pgstat_get_wait_event_type(event),
                    pg_sys::pgstat_get_wait_event(event),
                )
            };
            return format!("{}:{}", c_string::text(kind), c_string::text(name));
        }
    };
    own.to_owned()
}
