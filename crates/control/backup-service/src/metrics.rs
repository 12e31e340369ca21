//! What the backup process tells in numbers.

use telemetry::metrics::{Counter, Sampled};

telemetry::metrics! {
    /// The metrics of the backup process.
    pub BACKUP;
    /// Age of the latest restorable time. Until the first backup is complete, it is the uptime of the backup process.
    pub(super) AGE_SECONDS: Sampled = Sampled::seconds("backup_age_seconds", &[]);
    /// Durable WAL that is not in the backup repository yet.
    pub(super) LAG_BYTES: Sampled = Sampled::gauge("backup_lag_bytes", &[]);
    /// Limit on the WAL that storage nodes retain for the backup. A larger lag causes a gap.
    pub(super) BACKLOG_LIMIT_BYTES: Sampled = Sampled::gauge("backup_backlog_limit_bytes", &[]);
    /// Periods between the earliest and the latest restorable time that cannot be restored.
    pub(super) GAPS: Sampled = Sampled::gauge("backup_gaps", &[]);
    /// Size of the objects in the backup repository, excluding those that only snapshots need.
    pub(super) STORED_BYTES: Sampled = Sampled::gauge("backup_stored_bytes", &[]);
    /// Whether the backup is currently failing (1) or not (0). `borealis backup` shows the error.
    pub(super) FAILING: Sampled = Sampled::gauge("backup_failing", &[]);
    /// Objects that are missing or corrupt. They are counted until they expire or are replaced.
    pub(super) DAMAGED_OBJECTS: Sampled = Sampled::gauge("backup_damaged_objects", &[]);
    /// Snapshots that cannot be restored.
    pub(super) DAMAGED_SNAPSHOTS: Sampled = Sampled::gauge("backup_damaged_snapshots", &[]);
    /// Time since the last integrity check ended; before the first one, since the process started.
    pub(super) CHECK_AGE_SECONDS: Sampled = Sampled::seconds("backup_check_age_seconds", &[]);
    /// Size of the objects in the backup repository that lack the active data key. It is 0 for an unencrypted cluster.
    pub(super) ENCRYPTION_PENDING_BYTES: Sampled = Sampled::gauge("backup_encryption_pending_bytes", &[]);
    /// Backup steps that failed and are retried.
    pub(super) FAILURES: Counter = Counter::new("backup_failures_total");
    /// Page versions read from storage nodes for the backup.
    pub(super) FETCHED_BYTES: Counter = Counter::new("backup_fetched_bytes_total");
}
