//! InnoDB's log goes to the instance, and to no file.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use innodb_log::{LogFile, MiniTransaction, RECORDS_OFFSET, Tail};
use innodb_messages::Change;

use crate::instance::{Instance, locked};
use crate::{accounting, calls};

/// A message ends with the first mini-transaction that reaches this length.
const PIECE_BYTES: usize = 256 << 10;

/// InnoDB writes with one thread at a time.
static TAIL: Mutex<Option<Tail>> = Mutex::new(None);
static END: AtomicU64 = AtomicU64::new(0);
static DURABLE_END: AtomicU64 = AtomicU64::new(0);

/// The fresh log ends here.
pub(crate) fn begin(end: u64) {
    END.fetch_max(end, Ordering::AcqRel);
    DURABLE_END.fetch_max(end, Ordering::AcqRel);
}

/// Returns when every change so far is durable, and notes how much of the log that includes.
pub(crate) fn sync(instance: &Instance) {
    sync_by(|| {
        instance.sync();
        true
    });
}

/// The same with a wait that may end earlier, and returns whether the changes are durable.
pub(crate) fn sync_by(wait: impl FnOnce() -> bool) {
    let end = end();
    if wait() {
        DURABLE_END.fetch_max(end, Ordering::AcqRel);
    }
}

/// Returns when the log is durable up to `lsn`, which InnoDB has written.
pub(crate) fn wait_for(instance: &Instance, lsn: u64) {
    if DURABLE_END.load(Ordering::Acquire) < lsn {
        sync(instance);
    }
}

/// The end of the log that has its place in the order of changes.
pub(crate) fn end() -> u64 {
    END.load(Ordering::Acquire)
}

/// Takes a write to the log file. Checkpoints are dropped: each start gets a new file.
///
/// # Safety
/// `buffer` is InnoDB's log buffer, with `count` bytes. Other threads may append to the log in it, and touch nothing before that.
pub(crate) unsafe fn write(instance: &Instance, offset: u64, buffer: *mut u8, count: usize) {
    if offset < RECORDS_OFFSET {
        return;
    }
    let mut tail = locked(&TAIL);
    let tail = tail.get_or_insert_with(|| {
        let file = LogFile::new(crate::setup::setup().first_lsn, crate::setup::setup().log_file_bytes);
        Tail::of(
            file.unwrap_or_else(|| calls::end("the instance names no log file that can be")),
            end(),
        )
    });
    let copy = |from: usize, into: &mut Vec<u8>| {
        let (copied, length) = (count.saturating_sub(from), into.len());
        into.reserve(copied);
        // SAFETY: both sides have so many bytes. The copy races with threads that append, as the kernel's would: what is half there
        // fails its checksum, and comes again with the next write.
        unsafe {
            std::ptr::copy_nonoverlapping(buffer.add(count - copied), into.as_mut_ptr().add(length), copied);
            into.set_len(length + copied);
        }
    };
    let taken = (tail.take(offset, count, copy)).unwrap_or_else(|error| calls::end(error));
    // SAFETY: these bytes are whole mini-transactions of the buffer, which no thread writes or needs any more.
    unsafe { buffer.write_bytes(0, taken.spent_bytes.min(count)) };
    let (mut start, mut rest, mut order) = (taken.start, taken.log, instance.order());
    while !rest.is_empty() {
        let log;
        (log, rest) = rest.split_at(piece_bytes(rest));
        order.postpone(Change::Log { start, log });
        start += log.len() as u64;
    }
    END.store(start, Ordering::Release);
    drop(order);
    accounting::note_log(start - taken.start);
}

fn piece_bytes(log: &[u8]) -> usize {
    let mut end = 0;
    while PIECE_BYTES < log.len()
        && end < PIECE_BYTES
        && let Some(length) = MiniTransaction::length_of_first(&log[end..])
    {
        end += length;
    }
    if end == 0 { log.len() } else { end }
}
