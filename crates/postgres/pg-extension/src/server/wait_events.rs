//! The library's wait events, and the names of all wait events in Performance Insights.
//!
//! Before 17, PostgreSQL has no names for the events of extensions, so `pg_stat_activity` calls each of them `Extension`.

use std::ffi::CStr;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::binding::pg_sys;
use crate::server::c_string;
use crate::version::statistics;

/// A process that evicts a page waits for room in the overlay.
pub static OVERLAY_SPACE: OwnEvent = OwnEvent::new("IO", c"OverlaySpace");
/// A new transaction waits for a planned failover.
pub static SWITCHOVER: OwnEvent = OwnEvent::new("IPC", c"Switchover");
/// A statement waits for the read lease.
pub static READ_LEASE: OwnEvent = OwnEvent::new("IPC", c"ReadLease");
/// Logical replication waits for WAL to become durable.
pub static DURABLE_WAL: OwnEvent = OwnEvent::new("IO", c"DurableWal");
/// A parallel query waits for the storage nodes.
pub static STORAGE_SCAN: OwnEvent = OwnEvent::new("IO", c"ParallelQuery");
/// A process of a parallel query waits until the others have collected their groups.
pub static GROUP_MERGE: OwnEvent = OwnEvent::new("IPC", c"ParallelQueryMerge");
/// A statement waits for a model, a Lambda function or S3.
pub static MODEL_GATEWAY: OwnEvent = OwnEvent::new("Extension", c"ModelGateway");
/// A process waits for a page from a storage node, where stock PostgreSQL reads a file.
pub const STORAGE_READ: u32 = pg_sys::WaitEventIO::WAIT_EVENT_DATA_FILE_READ;

static OWN_EVENTS: &[&OwnEvent] = &[
    &OVERLAY_SPACE,
    &STORAGE_SCAN,
    &GROUP_MERGE,
    &MODEL_GATEWAY,
    &SWITCHOVER,
    &READ_LEASE,
    &DURABLE_WAL,
];
const FIRST_OWN_NUMBER: u32 = 0xB0;

/// A wait event that stock PostgreSQL does not have.
pub struct OwnEvent {
    /// Its type in Performance Insights.
    kind: &'static str,
    name: &'static CStr,
    number: AtomicU32,
}

impl OwnEvent {
    const fn new(kind: &'static str, name: &'static CStr) -> OwnEvent {
        OwnEvent {
            kind,
            name,
            number: AtomicU32::new(pg_sys::PG_WAIT_EXTENSION),
        }
    }

    /// Its `wait_event_info`.
    pub fn number(&self) -> u32 {
        self.number.load(Ordering::Relaxed)
    }
}

/// Numbers the library's events. Runs in the postmaster, whenever it has created its shared memory.
pub fn register() {
    for (event, number) in OWN_EVENTS.iter().zip(FIRST_OWN_NUMBER..) {
        event
            .number
            .store(statistics::new_wait_event(event.name, number), Ordering::Relaxed);
    }
}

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
    if let Some(own) = OWN_EVENTS.iter().find(|own| own.number() == event) {
        return format!("{}:{}", own.kind, own.name.to_string_lossy());
    }
    let own = match event {
        0 => load_sample::CPU,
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
