//! The hosts that share their clusters: inviting, joining, listing, draining and removing them.

use serde::{Deserialize, Serialize};

/// A kind of work that a host takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostRole {
    /// It runs storage nodes.
    Storage,
    /// It runs writers and readers.
    Compute,
    /// It accepts clients.
    Endpoint,
}
