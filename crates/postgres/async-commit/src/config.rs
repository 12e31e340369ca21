//! The fixed limits of asynchronous commit.

use std::time::Duration;

/// A commit that ends further than this beyond the durable LSN waits for its quorum.
pub const WINDOW_BYTES_MAX: u64 = 16 << 20;
/// An asynchronous commit flushes the WAL unless another one has done so within this time.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// The instance process reads the server's report and renews the permit this often.
pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);
/// A permit lasts this long, so commits become synchronous if the instance process freezes.
pub const PERMIT_TERM: Duration = Duration::from_secs(2);
/// Commits stay synchronous for this long after a planned failover has begun, in case the writer is not replaced at once.
pub const SUSPENSION: Duration = Duration::from_secs(60);
/// A session's last asynchronous commit can be verified for this many epochs.
pub const EPOCH_ENDS_MAX: usize = 100;
