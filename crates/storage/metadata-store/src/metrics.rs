//! What the control process tells in numbers.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

use crate::message::ControlRequest;

telemetry::metrics! {
    /// The metadata store.
    pub CONTROL;
    /// Valid requests, by kind.
    pub(crate) REQUESTS: CounterBy<16> = CounterBy::new("control_requests_total", &["request"], [
        "read", "plan", "create", "take_epoch", "compare_and_swap", "set_writer", "writer", "heartbeat", "storage",
        "wish", "forget_storage", "set_retention", "cluster", "fork", "histories", "key_value"
    ]);
    /// Changes rejected because of a concurrent change to the volume descriptor or a newer writer epoch.
    pub(crate) CONFLICTS: Counter = Counter::new("control_conflicts_total");
    /// Requests that were malformed, or that failed because the metadata store could not be read or written.
    pub(crate) FAILURES: Counter = Counter::new("control_requests_failed_total");
    /// Time to write and sync a change.
    pub(crate) SYNC_SECONDS: Histogram<16> = Histogram::seconds("control_store_sync_seconds");
    /// Open connections.
    pub(crate) CONNECTIONS: Gauge = Gauge::new("control_connections");
    /// Size of the volume descriptor, or zero if there is no volume yet.
    pub(crate) RECORD_BYTES: Sampled = Sampled::gauge("control_record_bytes", &[]);
    /// Revision of the volume descriptor. It increases with every change and persists across restarts.
    pub(crate) REVISION: Sampled = Sampled::gauge("control_record_revision", &[]);
    /// The current writer epoch.
    pub(crate) EPOCH: Sampled = Sampled::gauge("control_epoch", &[]);
    /// Storage nodes by heartbeat state: `alive`, `silent` or `overdue`. The segments of an overdue node are rebuilt
    /// automatically.
    pub(crate) STORAGE_NODES: Sampled = Sampled::gauge("control_storage_nodes", &["state"]);
}

/// Counts a request.
pub(crate) fn count(request: &ControlRequest) {
    let at = match request {
        ControlRequest::Read | ControlRequest::Summary => 0,
        ControlRequest::Plan { .. } => 1,
        ControlRequest::Create { .. } => 2,
        ControlRequest::TakeEpoch | ControlRequest::TakeEpochAs { .. } => 3,
        ControlRequest::CompareAndSwap { .. } | ControlRequest::CompareAndPatch { .. } => 4,
        ControlRequest::SetWriter { .. } => 5,
        ControlRequest::Writer => 6,
        ControlRequest::Heartbeat(_) => 7,
        ControlRequest::Storage | ControlRequest::EncryptionProgress => 8,
        ControlRequest::SetDesiredNodeState { .. } => 9,
        ControlRequest::ForgetStorage { .. } => 10,
        ControlRequest::SetRetention { .. } | ControlRequest::SetBackupHold(_) => 11,
        ControlRequest::AddCluster | ControlRequest::RemoveCluster => 12,
        ControlRequest::SkipEpochs { .. }
        | ControlRequest::ReserveEpoch
        | ControlRequest::SetForkProgress { .. }
        | ControlRequest::UnfinishedFork
        | ControlRequest::PlanFork { .. }
        | ControlRequest::AdoptFork { .. }
        | ControlRequest::AbandonFork { .. }
        | ControlRequest::OrderBacktrack(_) => 13,
        ControlRequest::Histories
        | ControlRequest::ChangeAbandoned { .. }
        | ControlRequest::DiscardAbandoned { .. }
        | ControlRequest::Discarded
        | ControlRequest::ForgetDiscarded { .. } => 14,
        ControlRequest::ReadPrefix { .. } | ControlRequest::Commit(_) | ControlRequest::Wait { .. } => 15,
        // What it holds is counted.
        ControlRequest::Of { .. } | ControlRequest::Recent(_) | ControlRequest::Host(_) => return,
    };
    REQUESTS.add(at, 1);
}
