//! Where the log stands: inserted, flushed here, durable in the volume.
//!
//! A reader writes no log. What it is redoing counts as inserted and flushed, and what it has replayed as durable: it asks the volume for
//! pages up to there.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use pg_wal::resource_manager;
use units::Lsn;

use crate::binding::pg_sys;
use crate::memory::shared_memory;
use crate::wal::channel;

const PAGE_BYTES: u64 = pg_sys::XLOG_BLCKSZ as u64;
/// `SizeOfXLogShortPHD` and `SizeOfXLogLongPHD`: what stands on a log page before the first record.
const SHORT_HEADER_BYTES: u64 = 24;
const LONG_HEADER_BYTES: u64 = 40;

/// Between two looks at how far replay is: an eighth of the wait so far, within these.
const PAUSE_MIN: Duration = Duration::from_micros(100);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Waits until the next snapshot has all commits up to `wanted`; `false` if that takes longer.
pub fn wait_for(wanted: Lsn, limit: Duration) -> bool {
    wait_until(|| replayed().unwrap_or_else(inserted), wanted, limit)
}

/// Waits until a position reaches `wanted`; `false` if that takes longer.
pub fn wait_until(position: impl Fn() -> Lsn, wanted: Lsn, limit: Duration) -> bool {
    let began = Instant::now();
    while position() < wanted {
        if limit <= began.elapsed() {
            return false;
        }
        std::thread::sleep((began.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX));
        pg_sys::check_for_interrupts();
    }
    true
}

/// On a reader: the end of the last record that it has redone or skipped.
pub fn replayed() -> Option<Lsn> {
    let replayed = shared_memory::replayed().load(Ordering::Acquire);
    // SAFETY: needs shared memory only.
    (replayed != 0 && unsafe { pg_sys::RecoveryInProgress() }).then_some(Lsn::from_raw(replayed))
}

/// A reader has all log up to here. The records of its bootstrap data directory, which end below its start, change nothing.
pub fn note_replayed(end: Lsn) {
    shared_memory::replayed().fetch_max(end.raw(), Ordering::AcqRel);
}

/// On a reader: the end of the record that it is redoing, or else of the last one.
fn redoing() -> Option<Lsn> {
    // SAFETY: needs shared memory only; null is accepted for the timeline.
    Some(replayed()?.max(Lsn::from_raw(unsafe {
        pg_sys::GetCurrentReplayRecPtr(std::ptr::null_mut())
    })))
}

/// Where the next record will begin, or the end of the last one: the earlier of the two.
///
/// PostgreSQL gives the beginning, which on a page boundary lies after a page header that nobody has written yet, and
/// waiting for that would be an error.
pub fn inserted() -> Lsn {
    if let Some(end) = redoing() {
        return end;
    }
    // SAFETY: needs shared memory only; reads a counter under its spinlock.
    without_page_header(unsafe { pg_sys::GetXLogInsertRecPtr() })
}

/// Where the record before the one that begins at `next` ends.
pub fn without_page_header(next: u64) -> Lsn {
    // SAFETY: a plain variable, set before the first fork.
    let file_bytes = unsafe { pg_sys::wal_segment_size } as u64;
    let header_bytes = match next {
        next if next % file_bytes == LONG_HEADER_BYTES => LONG_HEADER_BYTES,
        next if next % PAGE_BYTES == SHORT_HEADER_BYTES => SHORT_HEADER_BYTES,
        _ => 0,
    };
    Lsn::from_raw(next - header_bytes)
}

/// How far the log is flushed here, which is how far the instance process can have it.
pub fn flushed() -> Lsn {
    if let Some(end) = redoing() {
        return end;
    }
    // SAFETY: needs shared memory only; null is accepted for the timeline.
    Lsn::from_raw(unsafe { pg_sys::GetFlushRecPtr(std::ptr::null_mut()) })
}

/// Flushes the log up to `lsn`, so that the instance process gets it.
pub fn flush(lsn: Lsn) {
    // SAFETY: `lsn` comes from a page or from `inserted`, so the log reaches that far; allowed wherever pages are read.
    unsafe {
        if !pg_sys::RecoveryInProgress() {
            pg_sys::XLogFlush(lsn.raw());
        }
    }
}

/// Advances a writer's log into its next page, with a record that has no effect.
pub fn leave_page() {
    const XLOG_NOOP: u8 = 0x20;
    let mut padding = [0_u8; PAGE_BYTES as usize];
    // SAFETY: no other record is being assembled, and the padding outlives the insertion.
    unsafe {
        if !pg_sys::RecoveryInProgress() {
            pg_sys::XLogBeginInsert();
            pg_sys::XLogRegisterData(padding.as_mut_ptr().cast(), padding.len() as _);
            pg_sys::XLogFlush(pg_sys::XLogInsert(resource_manager::XLOG, XLOG_NOOP));
        }
    }
}

/// How much log the volume has: what its instance process, the synchronous standby, reported as flushed. Without a
/// synchronous standby (tests) what is flushed here counts.
pub fn durable() -> Lsn {
    if let Some(end) = replayed() {
        return end;
    }
    // A promoted reader has replayed only durable WAL.
    let promoted_at = Lsn::from_raw(shared_memory::replayed().load(Ordering::Acquire));
    if let Some(channel) = channel::get() {
        return channel.acknowledged.durable.load().max(promoted_at);
    }
    // SAFETY: both are set before relations are used. The position is an aligned word that only grows, written under a
    // lock; reading it without that gives an older value at worst.
    unsafe {
        let names = pg_sys::SyncRepStandbyNames;
        if names.is_null() || *names == 0 {
            return flushed();
        }
        let position = &raw const (*pg_sys::WalSndCtl).lsn[pg_sys::SYNC_REP_WAIT_FLUSH as usize];
        Lsn::from_raw(position.read_volatile()).max(promoted_at)
    }
}
