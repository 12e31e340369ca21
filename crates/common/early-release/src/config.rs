//! The fixed limits of early lock release.

use std::time::Duration;

/// Tables are hashed into this many classes. A statement also waits for the early commits of other tables in its tables' classes.
pub const TABLE_CLASSES_COUNT: usize = 1024;
/// A transaction waits this often for the early commits of others. At its next wait it suspends early release until it ends.
pub const WAITS_MAX: u32 = 2;
/// A [`crate::Group`] is not released once the storage nodes have kept it, or an earlier early commit, waiting for this long.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(250);
/// The value of the variable for injected bugs that removes the waits for other sessions' commits.
pub const NO_WAIT_BUG: &str = "no-wait-before-reply";
