//! What the control process tells in numbers.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

use crate::message::ControlRequest;

telemetry::metrics! {
    /// The metadata store.
    pub CONTROL;
    /// Requests that were understood, by what they ask.
    pub(crate) REQUESTS: CounterBy<15> = CounterBy::new("control_requests_total", &["request"], [
        "read", "plan", "create", "take_epoch", "compare_and_swap", "set_writer", "writer", "heartbeat", "storage",
        "wish", "forget_storage", "set_retention", "cluster", "fork", "histories"
    ]);
    /// Changes that were not made, since the descriptor was changed meanwhile or another epoch is taken: plans, creations,
    /// compare-and-swaps, and requests for an epoch or the writer's role that came too late.
    pub(crate) CONFLICTS: Counter = Counter::new("control_conflicts_total");
    /// Requests that failed, since the store cannot be read or written, or since they could not be understood.
    pub(crate) FAILURES: Counter = Counter::new("control_requests_failed_total");
    /// How long a change takes until it is on disk: written and synced.
    pub(crate) SYNC_SECONDS: Histogram<16> = Histogram::seconds("control_store_sync_seconds");
    /// Connections that are open.
    pub(crate) CONNECTIONS: Gauge = Gauge::new("control_connections");
    /// Bytes of the volume's descriptor; 0 before there is a volume.
    pub(crate) RECORD_BYTES: Sampled = Sampled::gauge("control_record_bytes", &[]);
    /// Changes of the volume's descriptor and epoch so far, also those before the process was started.
    pub(crate) REVISION: Sampled = Sampled::gauge("control_record_revision", &[]);
    /// The epoch that is taken: the number of the reign.
    pub(crate) EPOCH: Sampled = Sampled::gauge("control_epoch", &[]);
    /// Storage nodes by how lately they were heard of: `alive`, `silent`, or `overdue`, whose copies are replaced without
    /// anybody's asking.
    pub(crate) STORAGE_NODES: Sampled = Sampled::gauge("control_storage_nodes", &["state"]);
}

/// Counts a request.
pub(crate) fn count(request: &ControlRequest) {
    let at = match request {
        ControlRequest::Read => 0,
        ControlRequest::Plan { .. } => 1,
        ControlRequest::Create { .. } => 2,
        ControlRequest::TakeEpoch | ControlRequest::TakeEpochAs { .. } => 3,
        ControlRequest::CompareAndSwap { .. } => 4,
        ControlRequest::SetWriter { .. } => 5,
        ControlRequest::Writer => 6,
        ControlRequest::Heartbeat(_) => 7,
        ControlRequest::Storage => 8,
        ControlRequest::Wish { .. } => 9,
        ControlRequest::ForgetStorage { .. } => 10,
        ControlRequest::SetRetention { .. } | ControlRequest::SetBackupHold(_) => 11,
        ControlRequest::AddCluster | ControlRequest::RemoveCluster => 12,
        ControlRequest::SkipEpochs { .. }
        | ControlRequest::PlanFork { .. }
        | ControlRequest::AdoptFork { .. }
        | ControlRequest::AbandonFork { .. }
        | ControlRequest::OrderBacktrack(_) => 13,
        ControlRequest::Histories
        | ControlRequest::ChangeLeft { .. }
        | ControlRequest::DiscardLeft { .. }
        | ControlRequest::Discarded
        | ControlRequest::ForgetDiscarded { .. } => 14,
        // What it holds is counted.
        ControlRequest::Of { .. } => return,
    };
    REQUESTS.add(at, 1);
}
