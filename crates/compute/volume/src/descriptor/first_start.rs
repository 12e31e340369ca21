//! The work that the first server on a fork has to do, because its history differs from what other systems have seen.

use serde::{Deserialize, Serialize};

/// Why a fork was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ForkKind {
    /// A backtrack or its undo.
    Backtrack,
    /// A clone or a restore.
    #[default]
    Copy,
    /// A clone or a restore of the latest state that takes over the subscriptions of its source (`--with-jobs`).
    Takeover,
    /// A region has left its global database, whose primary continues the subscriptions and the replication.
    Detachment,
}

impl ForkKind {
    /// Whether the cluster's replication from other servers is stopped. The settings of a clone or a restore already decide that.
    pub fn stops_replication(self) -> bool {
        matches!(self, ForkKind::Backtrack | ForkKind::Detachment)
    }

    /// Whether other servers cannot continue to replicate from the cluster.
    pub fn resets_binlog(self) -> bool {
        self != ForkKind::Detachment
    }
}

/// Recorded with a fork, and removed once a server has durably done the work. A crash in between repeats the work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FirstStart {
    /// Why the fork was made.
    pub kind: ForkKind,
    /// After a backtrack: how far the abandoned timeline had advanced the engine's counter of identifiers that must not be reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier_counter: Option<u32>,
}
