//! The limits of the audit log.

use std::time::Duration;

/// How long entries are kept by default.
pub const RETENTION_DEFAULT: Duration = Duration::from_secs(90 * 24 * 3600);
/// The default size beyond which the oldest files are deleted early.
pub const LOG_BYTES_DEFAULT: u64 = 1 << 30;
/// The lowest value of that size.
pub const LOG_BYTES_MIN: u64 = 1 << 20;
/// The highest value of that size.
pub const LOG_BYTES_MAX: u64 = 64 << 30;
/// A statement is truncated to this length.
pub const STATEMENT_BYTES_MAX: usize = 8 << 10;
/// Any other field is truncated to this length.
pub const FIELD_BYTES_MAX: usize = 512;
/// The entries that a daemon holds in memory. Further ones are lost.
pub const QUEUE_ENTRIES_MAX: usize = 8192;
/// The refusals that a daemon records in a burst. After that it records one each second, and counts the others.
pub const REFUSALS_BURST_MAX: u32 = 1000;
/// How often the agent syncs and anchors the log, and deletes expired files.
pub const ANCHOR_INTERVAL: Duration = Duration::from_secs(5);

/// No valid line is longer, even if JSON escapes every byte.
pub(crate) const LINE_BYTES_MAX: u64 = 128 << 10;
/// How long a process waits for a lock, whose holder may be frozen.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The size at which a new file begins.
pub(crate) fn file_bytes_max(log_bytes_max: u64) -> u64 {
    (log_bytes_max / 128).clamp(64 << 10, 32 << 20)
}
