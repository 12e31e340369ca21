//! Why the planner does not take a step.

use units::ByteCount;

/// Why a failover, a restart or a removal does not take place.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// Another operation holds the writer, or the cluster is being stopped.
    #[error("a failover, a restart or a shutdown is in progress")]
    Busy,
    /// A new writer could not recover the volume.
    #[error("the volume has no write quorum, so a new writer could not start (unavailable: {})", unavailable.join(", "))]
    NoWriteQuorum {
        /// The storage nodes with a segment that did not vote.
        unavailable: Vec<String>,
    },
    /// A protection group needs the storage node for its write quorum.
    #[error("without {node} a volume would have no write quorum (unavailable: {})", unavailable.join(", "))]
    QuorumAtRisk {
        /// The storage node that was to be stopped.
        node: String,
        /// The other storage nodes with a segment that did not vote.
        unavailable: Vec<String>,
    },
    /// The metadata store did not answer in time. The text is its last error.
    #[error("the control process is unavailable: {0}")]
    StoreUnavailable(String),
    /// The requested failover target is not one of the readers.
    #[error("{0} is not a reader")]
    NotAReader(String),
    /// The reader cannot be promoted.
    #[error("{name} {reason}")]
    Unfit {
        /// The reader.
        name: String,
        /// What is wrong with it.
        reason: Unfitness,
    },
    /// No reader can take over from a writer that has died, so the writer is restarted.
    #[error("no reader can be promoted")]
    NoFitReader,
    /// A concurrent failover has named this writer first.
    #[error("another host has made {0} the writer")]
    Superseded(String),
    /// The daemon to restart is not running normally.
    #[error("{0} is stopped, paused or restarting already")]
    NotActive(String),
    /// The segments of a volume that is being created are not recorded yet.
    #[error("the volume is being created")]
    VolumeNotCreated,
    /// The storage node to remove still belongs to protection groups.
    #[error("{node} stores {segments_count} segment{}", if *segments_count == 1 { "" } else { "s" })]
    StoresSegments {
        /// The storage node.
        node: String,
        /// Its segments in all volumes.
        segments_count: usize,
    },
}

/// Why a reader cannot be promoted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unfitness {
    /// An operator has stopped or paused it, or it is restarting.
    #[error("is stopped or paused")]
    Inactive,
    /// One of its processes is frozen. The text says which.
    #[error("is unresponsive: {0}")]
    Frozen(String),
    /// It did not report its status.
    #[error("does not answer")]
    Silent,
    /// Its host cannot take the writer. The text says why.
    #[error("runs on a host that {0}")]
    Host(String),
    /// It does not serve reads yet.
    #[error("is starting")]
    Starting,
    /// It has more log to replay than [`REPLAY_BACKLOG_MAX`](crate::failover::REPLAY_BACKLOG_MAX).
    #[error("has {0} of log still to replay")]
    Lagging(ByteCount),
}
