//! The client sessions of a cluster's endpoints.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::{fail, require};

/// Lists the sessions of the endpoints.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListClients {
    /// Lists only the sessions that are pinned to their backends.
    pub is_pinned_only: bool,
}

/// A session of an endpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Client {
    /// It identifies the session until the proxy restarts, and is never used for another one.
    pub id: u64,
    /// The client's address; null if it has just disconnected.
    pub address: Option<SocketAddr>,
    /// The role that it logged in as.
    pub role: String,
    /// Its database.
    pub database: String,
    /// The `application_name` that it connected with.
    pub application: String,
    /// The instance of its current or last backend.
    pub instance: String,
    /// Its backend, if it is attached to one.
    pub pid: Option<i32>,
    /// What pins it to that backend, if anything does.
    #[serde(rename = "tie")]
    pub pinned_by: Option<String>,
}

/// Terminates the sessions that match all given conditions. At least one condition is required.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TerminateClients {
    /// The session has one of these ids, unless the list is empty.
    pub ids: Vec<u64>,
    /// It logged in as this role.
    pub role: Option<String>,
    /// It connected to this database.
    pub database: Option<String>,
}

/// The result of [`TerminateClients`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Termination {
    /// These sessions have ended.
    pub terminated: Vec<Client>,
    /// These end as soon as their backends react.
    pub pending: Vec<Client>,
    /// No matching session has these ids.
    pub unknown_ids: Vec<u64>,
}

impl Termination {
    /// Fails unless every requested session has ended.
    pub fn check(&self) -> Result<(), Error> {
        let pending: Vec<_> = self.pending.iter().map(|client| client.id.to_string()).collect();
        require!(pending.is_empty(), Timeout, "these sessions have not ended yet: {}", pending.join(", ");
            "they end as soon as their backends react; check `borealis status`");
        Termination::check_ids(&self.unknown_ids)
    }

    /// Fails if there are ids that no matching session has.
    pub fn check_ids(unknown_ids: &[u64]) -> Result<(), Error> {
        if !unknown_ids.is_empty() {
            let ids: Vec<_> = unknown_ids.iter().map(u64::to_string).collect();
            fail!(NotFound, "no matching session has the id {}", ids.join(", "); "`borealis clients` lists the ids");
        }
        Ok(())
    }
}
