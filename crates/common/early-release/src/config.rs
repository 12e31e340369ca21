//! The fixed limits of early lock release.

/// Tables are hashed into this many classes. A statement also waits for the early commits of other tables in its tables' classes.
pub const TABLE_CLASSES_COUNT: usize = 1024;
/// A transaction waits this often for the early commits of others. At its next wait it suspends early release until it ends.
pub const WAITS_MAX: u32 = 2;
