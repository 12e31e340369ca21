//! The limits of a global database.

/// One primary region and ten secondary ones.
pub const REGIONS_MAX: usize = 11;
/// The number of terms that a history keeps. A region that has missed more is seeded again.
pub const TERMS_MAX: usize = 256;
