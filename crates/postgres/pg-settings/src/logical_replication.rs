//! The settings of outgoing logical replication.

use std::ffi::CStr;

use crate::library::Range;

/// Aurora's switch, which makes `wal_level` logical at the next start.
pub const SWITCH: &CStr = c"rds.logical_replication";
/// What `pg_settings` and parameter groups say about it.
pub const SWITCH_DESCRIPTION: &CStr = c"Enables logical replication slots and connections.";
/// PostgreSQL's own `max_slot_wal_keep_size` would also apply to the log shipper.
pub const RETENTION: &CStr = c"borealis.max_slot_wal_keep_size";
/// What they say about that.
pub const RETENTION_DESCRIPTION: &CStr = c"A logical replication slot that retains more WAL than this is invalidated.";
/// Its values, in MiB.
pub const RETENTION_MIB: Range = Range {
    default: 10 << 10,
    min: 1,
    max: i32::MAX,
};

/// Whether this is a whole number of MB, GB or TB within [`RETENTION_MIB`].
pub fn is_valid_retention(value: &str) -> bool {
    [("", 1), ("MB", 1), ("GB", 1 << 10), ("TB", 1 << 20)]
        .into_iter()
        .filter_map(|(unit, mib)| value.strip_suffix(unit)?.trim().parse::<i32>().ok()?.checked_mul(mib))
        .any(|mib| RETENTION_MIB.min <= mib)
}
