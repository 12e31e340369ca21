//! Backtracking: a cluster continues from an earlier state of its own.

use serde::{Deserialize, Serialize};

use crate::time::{RecoveryTarget, Time};

/// Backtracks the call's cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Backtrack {
    /// The recovery target. Without one, the last backtrack is undone.
    pub to: Option<RecoveryTarget>,
}

/// A backtrack that has happened, or that is recorded for a stopped writer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Backtracked {
    /// The cluster.
    pub cluster: String,
    /// The time of the state that it continues from.
    pub time: Time,
    /// The LSN of that state.
    pub lsn: String,
    /// The writer is stopped, and carries the backtrack out when it starts.
    pub is_pending: bool,
    /// What the writer has changed, or will change at its next start, about replication.
    pub notices: Vec<String>,
}

/// Asks how far the call's cluster can be backtracked.
#[derive(Clone, Serialize, Deserialize)]
pub struct DescribeBacktrackWindow;

/// The states that a cluster can be backtracked to.
#[derive(Debug, Serialize, Deserialize)]
pub struct BacktrackWindow {
    /// The retention period.
    pub retention_seconds: u64,
    /// The recovery targets of the present timeline, unless nothing is retained.
    pub range: Option<BacktrackRange>,
    /// The timelines that backtracks have abandoned, oldest first.
    pub abandoned: Vec<AbandonedTimeline>,
}

/// The recovery targets of the present timeline.
#[derive(Debug, Serialize, Deserialize)]
pub struct BacktrackRange {
    /// The earliest time.
    pub since: Time,
    /// The lowest LSN.
    pub first_lsn: String,
    /// The highest LSN.
    pub last_lsn: String,
}

/// A timeline that a backtrack has abandoned.
#[derive(Debug, Serialize, Deserialize)]
pub struct AbandonedTimeline {
    /// When the backtrack happened.
    pub abandoned_at: Time,
    /// Where the timeline ends.
    pub end_lsn: String,
    /// Where the cluster continued.
    pub target_lsn: String,
    /// When the timeline is deleted.
    pub kept_until: Time,
}
