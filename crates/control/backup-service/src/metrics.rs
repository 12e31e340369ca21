//! What the backup process tells in numbers.

use telemetry::metrics::{Counter, Sampled};

telemetry::metrics! {
    /// The backup process: what can be restored.
    pub BACKUP;
    /// Age of the newest second that can be restored; before the first copy is there, of the process.
    pub(super) AGE_SECONDS: Sampled = Sampled::seconds("backup_age_seconds", &[]);
    /// Durable log that the store lacks.
    pub(super) LAG_BYTES: Sampled = Sampled::gauge("backup_lag_bytes", &[]);
    /// Log that storage nodes keep for the backup at most: a longer lag ends in a gap.
    pub(super) BACKLOG_LIMIT_BYTES: Sampled = Sampled::gauge("backup_backlog_limit_bytes", &[]);
    /// Stretches of time between the oldest and the newest second that cannot be restored.
    pub(super) GAPS: Sampled = Sampled::gauge("backup_gaps", &[]);
    /// Bytes of the objects in the store, without those that only snapshots need.
    pub(super) STORED_BYTES: Sampled = Sampled::gauge("backup_stored_bytes", &[]);
    /// Whether something fails just now (1); `borealis backup` says what.
    pub(super) FAILING: Sampled = Sampled::gauge("backup_failing", &[]);
    /// Objects that are missing or damaged. They count until they expire or are put back.
    pub(super) DAMAGED_OBJECTS: Sampled = Sampled::gauge("backup_damaged_objects", &[]);
    /// Snapshots that cannot be restored.
    pub(super) DAMAGED_SNAPSHOTS: Sampled = Sampled::gauge("backup_damaged_snapshots", &[]);
    /// Time since the last integrity check ended; before the first one, since the process started.
    pub(super) CHECK_AGE_SECONDS: Sampled = Sampled::seconds("backup_check_age_seconds", &[]);
    /// Steps that failed, and are taken again.
    pub(super) FAILURES: Counter = Counter::new("backup_failures_total");
    /// Bytes of versions that storage nodes gave for the store.
    pub(super) FETCHED_BYTES: Counter = Counter::new("backup_fetched_bytes_total");
}
