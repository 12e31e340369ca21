//! The socket `DIR/run/NAME.global` of the instance that holds a cluster's epoch. It carries lines of JSON.

use serde::{Deserialize, Serialize};

use crate::record::Refusal;
use crate::report::View;

/// The extension of the socket's name.
pub const SOCKET_EXTENSION: &str = "global";

/// The first line of a connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// The instance rereads its record, and answers with one [`Reply`].
    View,
    /// The instance sends a [`Reply`] at once, at every change of the primary or of its writer, and at least once a second.
    Watch,
    /// The instance passes the order to the region that has to carry it out, and answers once that has recorded it.
    Order(Order),
    /// The gateway has authenticated this region, whose messages follow.
    Peer(String),
}

/// What an operator asks for, in any region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Makes this region the primary without loss.
    Switchover(String),
    /// Cancels a pending switchover.
    CancelSwitchover,
    /// Makes this region the primary with the log that it has.
    Failover(String),
    /// Detaches this region's cluster.
    Remove(String),
    /// Sets the RPO in milliseconds, or turns it off.
    SetRpo(Option<u64>),
    /// Renames the global database.
    Rename(String),
    /// Turns deletion protection on or off.
    SetDeletionProtection(bool),
}

/// The view is `None` if the cluster is not part of a global database.
pub type Reply = Result<Option<View>, Refusal>;
