//! What the agent is asked, and what it answers: one line of JSON each.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backup::{ArchiveWay, BackupSettings};
use super::daemon::Listed;
use crate::engine_name::EngineName;
use crate::layout::Selection;

/// An order. Agents of earlier builds read the same two fields, so that a new `borealis down` stops an old cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// What is to be done.
    #[serde(rename = "order")]
    pub verb: Verb,
    /// The daemon or the zone that it is done to; empty for the whole cluster.
    pub name: String,
    /// Of a reader that is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier: Option<u8>,
    /// Of an endpoint that is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Selection>,
    /// The further cluster that it is for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Of a cluster that is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new: Option<NewCluster>,
    /// Of a backup that begins, or is changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSettings>,
    /// Of a restore that leaves data in its archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub way: Option<ArchiveWay>,
    /// Of a password reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Password>,
}

/// A password, which `Debug` does not show.
#[derive(Clone, Serialize, Deserialize)]
pub struct Password(pub String);

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password")
    }
}

/// How a further cluster is to be.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewCluster {
    /// The cluster whose settings it gets.
    pub like: String,
    /// What it runs.
    #[serde(default, skip_serializing_if = "EngineName::is_usual")]
    pub engine: EngineName,
    /// What it is made of, in words.
    pub origin: String,
    /// Its subscriptions and scheduled jobs run.
    pub with_jobs: bool,
    /// Of its cluster endpoint, if a person named one.
    pub port: Option<u16>,
    /// The settings files that a backup had, by their names: they take the place of those of `like`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Vec<(String, Vec<u8>)>>,
}

impl Order {
    /// One that needs nothing else.
    pub fn new(verb: Verb, name: &str) -> Order {
        Order {
            verb,
            name: name.to_owned(),
            tier: None,
            members: None,
            cluster: None,
            new: None,
            backup: None,
            way: None,
            password: None,
        }
    }
}

/// What the agent can do. Each is the command of that name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// Answer with the daemons.
    List,
    Kill,
    Stop,
    Start,
    Restart,
    Pause,
    AzFail,
    AzRestore,
    Failover,
    StorageAdd,
    StorageRemove,
    ReaderAdd,
    ReaderRemove,
    EndpointAdd,
    EndpointRemove,
    /// Make the folder of an unfinished cluster.
    ClusterAdd,
    ClusterStart,
    ClusterStop,
    ClusterRemove,
    BackupTo,
    BackupOff,
    /// Let the storage nodes reach an archive.
    Restore,
    PasswordReset,
    Down,
}

/// What it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Done; something to tell the person.
    Done(String),
    /// This daemon is being started.
    Coming(String),
    /// A reader was named the writer.
    Promoted {
        /// Which.
        name: String,
        /// For how long writes have stood still so far.
        held: Duration,
    },
    /// The daemons.
    List(Vec<Listed>),
    /// Not done.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_the_line_that_every_agent_reads() {
        let (verb, name) = (Verb::AzFail, "b".to_owned());
        let line = serde_json::to_string(&Order::new(verb, &name)).unwrap();
        assert_eq!(line, r#"{"order":"az-fail","name":"b"}"#);
    }
}
