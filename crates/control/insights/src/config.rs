//! Limits and intervals.

use std::time::Duration;

/// The pause between two searches for new and removed instances.
pub const DISCOVERY_PAUSE: Duration = Duration::from_secs(2);
/// The pause between two runs of roll-up and expiry.
pub const MAINTENANCE_PAUSE: Duration = Duration::from_secs(60);
/// Combinations of wait event, query, user, host, database and application in one record. The smaller ones keep only their wait event.
pub const SESSION_KINDS_MAX: usize = 100;
/// Queries with counts in one record. The smaller ones are added up.
pub const QUERIES_MAX: usize = 200;
/// The size from which a file of query texts takes no further ones.
pub const TEXTS_BYTES_MAX: u64 = 1 << 20;
/// Groups or queries in one report.
pub const GROUPS_MAX: usize = 100;
/// Points of all groups in one report.
pub const POINTS_MAX: u64 = 100_000;

pub(crate) const MINUTE: u64 = 60;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const DAY: u64 = 24 * HOUR;

/// The history at one resolution. All lengths are in seconds.
pub struct Tier {
    /// The name of its folder.
    pub name: &'static str,
    /// The length of a record.
    pub resolution: u64,
    /// The length of a file.
    pub file_span: u64,
    /// For how long records are kept.
    pub retention: u64,
}

/// The tiers, from fine to coarse.
pub const TIERS: [Tier; 3] = [
    Tier {
        name: "seconds",
        resolution: 1,
        file_span: 5 * MINUTE,
        retention: HOUR,
    },
    Tier {
        name: "minutes",
        resolution: MINUTE,
        file_span: HOUR,
        retention: 7 * DAY,
    },
    Tier {
        name: "hours",
        resolution: HOUR,
        file_span: DAY,
        retention: 93 * DAY,
    },
];
