//! The agent's metrics.

use telemetry::metrics::{Counter, CounterBy, Gauge, Sampled};

telemetry::metrics! {
    /// The metrics of the agent.
    pub AGENT;
    /// Whether the daemon is running (1) or not (0).
    pub(super) DAEMON_UP: Sampled = Sampled::gauge("agent_daemon_up", &["name", "kind"]);
    /// Whether the daemon repeatedly exits soon after its start (1) or not (0).
    pub(super) DAEMON_FAILING: Sampled = Sampled::gauge("agent_daemon_failing", &["name", "kind"]);
    /// Whether the daemon is frozen or does not answer health checks (1). A paused daemon does not count.
    pub(super) DAEMON_UNRESPONSIVE: Sampled = Sampled::gauge("agent_daemon_unresponsive", &["name", "kind"]);
    /// Daemons that the agent has killed because they had failed without exiting.
    pub(super) FAILURES_DETECTED: CounterBy<3> =
        CounterBy::new("agent_failures_detected_total", &["failure"], ["frozen", "deadlocked", "spinning"]);
    /// Always 1. The labels name a cluster's engine and its major version.
    pub(super) CLUSTER_INFO: Sampled = Sampled::gauge("agent_cluster_info", &["cluster", "engine", "version"]);
    /// The memory that all instances of this host may have together. It has no series without a serverless instance.
    pub(super) MEMORY_BUDGET: Sampled = Sampled::gauge("agent_capacity_budget_bytes", &[]);
    /// The part of that memory which no instance needs for its own load.
    pub(super) MEMORY_FREE: Sampled = Sampled::gauge("agent_capacity_free_bytes", &[]);
    /// The size of this host's audit log.
    pub(super) AUDIT_BYTES: Gauge = Gauge::new("agent_audit_log_bytes");
    /// Whether the agent has found that the audit log does not match its anchor (1) or not (0).
    pub(super) AUDIT_DAMAGED: Gauge = Gauge::new("agent_audit_log_damaged");
    /// Audit entries that the processes of this host could not write.
    pub(super) AUDIT_LOST: Counter = Counter::new("agent_audit_entries_lost_total");
    /// Refusals that the audit log has only counted, because there were too many.
    pub(super) AUDIT_SUPPRESSED: Counter = Counter::new("agent_audit_refusals_suppressed_total");
    /// Times that audit entries were deleted within their retention period, because the log exceeded its size.
    pub(super) AUDIT_OVERFLOWS: Counter = Counter::new("agent_audit_log_overflows_total");
    /// Attempts to rotate the password of an administrator or a master user.
    pub(super) PASSWORD_ROTATIONS: CounterBy<2> = CounterBy::new("agent_password_rotations_total", &["result"], ["completed", "failed"]);
    /// When the administrator's password was last rotated, as a Unix time. It has no series before the first rotation.
    pub(super) PASSWORD_ROTATED: Sampled = Sampled::seconds("agent_password_rotated_timestamp_seconds", &["name"]);
    /// When its next rotation is due, as a Unix time. A cluster without a schedule has no series.
    pub(super) PASSWORD_ROTATION_DUE: Sampled = Sampled::seconds("agent_password_rotation_due_timestamp_seconds", &["name"]);
    /// Readers that autoscaling has added, removed, or kept after it had begun to drain them.
    pub(super) READER_SCALINGS: CounterBy<3> = CounterBy::new("agent_reader_scalings_total", &["result"], ["added", "removed", "kept"]);
    /// The present readers that autoscaling has added. Only the writer's host of a cluster with a policy has a series.
    pub(super) AUTOSCALED_READERS: Sampled = Sampled::gauge("agent_autoscaled_readers", &["cluster"]);
    /// Readers promoted to writer, in switchovers and failovers.
    pub(super) PROMOTIONS: Counter = Counter::new("agent_promotions_total");
    /// Writer failures after which no reader was promoted, because no write quorum could be confirmed.
    pub(super) PROMOTIONS_WITHHELD: Counter = Counter::new("agent_promotions_withheld_total");
    /// Writers of silent hosts that this agent has replaced.
    pub(super) SILENT_WRITERS: Counter = Counter::new("agent_silent_writers_replaced_total");
    /// Writers of other hosts that this agent has replaced, because they could not commit, start or be reached.
    pub(super) FAILED_WRITERS: Counter = Counter::new("agent_failed_writers_replaced_total");
    /// Whether this host's directory cannot be written (1) or can (0). A single host has no series.
    pub(super) DISK_FAILED: Sampled = Sampled::gauge("agent_disk_failed", &[]);
    /// Whether the agent of this host answers (1) or not (0). A single host has no series.
    pub(super) HOST_REACHABLE: Sampled = Sampled::gauge("agent_host_reachable", &["host"]);
    /// Whether this host has the data keys of an encrypted cluster (1) or waits for them (0).
    pub(super) DATA_KEYS_AVAILABLE: Sampled = Sampled::gauge("agent_data_keys_available", &["cluster"]);
    /// Whether the last use of a cluster's master key has failed (1). The cluster would then not start again.
    pub(super) MASTER_KEY_FAILING: Sampled = Sampled::gauge("agent_master_key_failing", &["cluster"]);
    /// Whether a cluster's encryption or its latest key rotation is complete (1) or in progress (0).
    pub(super) ENCRYPTION_COMPLETE: Sampled = Sampled::gauge("agent_encryption_complete", &["cluster"]);
    /// Attempts to unwrap the data keys of a cluster with its master key.
    pub(super) KEY_UNWRAPS: CounterBy<2> = CounterBy::new("agent_key_unwraps_total", &["result"], ["ok", "failed"]);
    /// Starts of the daemon by this agent. All but the first are restarts.
    pub(super) DAEMON_STARTS: Sampled = Sampled::counter("agent_daemon_starts_total", &["name", "kind"]);
}
