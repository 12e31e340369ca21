//! The limits of a global database.

use std::time::Duration;

/// One primary region and ten secondary ones.
pub const REGIONS_MAX: usize = 11;
/// The number of terms that a history keeps. A region that has missed more is seeded again.
pub const TERMS_MAX: usize = 256;
/// A region is unreachable once it has been silent for this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(4);
/// How long a primary's new instance process waits for the other regions before it starts its server.
pub const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
/// A switchover is refused while its target is further behind.
pub const SWITCHOVER_LAG_MAX: Duration = Duration::from_secs(5);
/// A switchover is cancelled once its target has made no progress for this long.
pub const SWITCHOVER_STALL_MAX: Duration = Duration::from_secs(10);
/// How long the log and the page versions are kept for a region that is silent.
pub const HOLD_TIME_MAX: Duration = Duration::from_secs(600);
/// How far the log may advance while the page versions are kept for seeding or a catch-up.
pub const TRANSFER_HOLD_BYTES_MAX: u64 = 64 << 30;
/// How long the hot standby feedback of a silent region applies.
pub const FEEDBACK_TIME_MAX: Duration = Duration::from_secs(30);
