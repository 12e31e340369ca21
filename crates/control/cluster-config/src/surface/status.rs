//! What `borealis status --json` prints. Scripts rely on it: fields are added, never renamed. What a daemon would have to tell is null
//! while it does not answer, and a field of the type `()` always is.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use compute::status::{CacheStatus, ChangeStatus, Quorum, Role};
use serde::Serialize;
use volume::SegmentKinds;

use super::backup::{Backup, Unfetched};
use super::daemon::State;
use crate::engine_name::EngineName;
use crate::network::Network;

/// The whole cluster.
#[derive(Default, Debug, Serialize)]
pub struct Status {
    pub health: Health,
    pub volume: Volume,
    pub storage: Vec<Storage>,
    pub instances: Vec<Instance>,
    pub endpoints: Endpoints,
    pub network: Network,
    pub control: Control,
    pub proxy: Proxy,
    pub agent: Agent,
    /// All clusters of the directory.
    pub clusters: Vec<ListedCluster>,
    /// Null if the cluster has none.
    pub backup: Option<Backup>,
    /// Null once the storage nodes that answer have everything.
    pub unfetched: Option<Unfetched>,
}

/// The summary of a status; `status --check --json` prints only this.
#[derive(Default, Debug, Serialize)]
pub struct Health {
    pub state: HealthState,
    /// Why it is not healthy, in words, the most serious first.
    pub reasons: Vec<String>,
}

/// The values are the exit codes of `status --check`. As for every command, 1 is a failure and 2 is misuse.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthState {
    Healthy = 0,
    /// Commits succeed, but something needs attention.
    Degraded = 3,
    /// A new client of the cluster endpoint cannot commit.
    Unavailable = 4,
    #[default]
    Stopped = 5,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.reasons.is_empty() { "" } else { ": " };
        write!(f, "{}{colon}{}", super::word(&self.state), self.reasons.join("; "))
    }
}

/// One cluster of the directory; `cluster list --json` prints a list of them.
#[derive(Debug, Serialize)]
pub struct ListedCluster {
    pub name: String,
    pub state: ClusterState,
    /// The cluster endpoint's URL.
    pub endpoint: String,
    pub port: u16,
    /// Where its settings and logs are.
    pub directory: PathBuf,
    /// What a further cluster was made as, in words.
    pub origin: Option<String>,
}

/// How a cluster is, in one word.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterState {
    Available,
    /// Its writer runs, but has no write quorum.
    Unavailable,
    Starting,
    /// By `cluster stop`.
    Stopped,
    /// Its writer does not answer.
    Down,
    /// It is being made, or that broke off.
    Unfinished,
    /// It is being removed.
    Removed,
}

/// The volume, as the metadata store and the writer know it.
#[derive(Default, Debug, Serialize)]
pub struct Volume {
    pub id: Option<String>,
    pub engine: EngineName,
    pub epoch: Option<u64>,
    pub durable_lsn: Option<String>,
    pub size_bytes: Option<u64>,
    pub groups: usize,
    pub segments: Option<SegmentKinds>,
    pub free_bytes: Option<u64>,
    pub quorum: Quorums,
    pub changes: Option<Vec<ChangeStatus>>,
    pub retention_seconds: Option<u64>,
    /// Less is kept than that, since a disk is nearly full.
    pub retention_gives_way: Option<bool>,
    pub floor_lsn: Option<String>,
    pub log_bytes_shipped: Option<u64>,
    pub log_bytes_received: Option<u64>,
}

/// The quorums of all groups together.
#[derive(Default, Debug, Serialize)]
pub struct Quorums {
    pub write: Quorum,
    pub read: Quorum,
    /// Nodes with a copy that does not count.
    pub missing: Vec<String>,
    /// What to do about a lost quorum.
    pub hint: Option<String>,
}

/// A storage node.
#[derive(Default, Debug, Serialize)]
pub struct Storage {
    pub name: String,
    pub zone: String,
    pub pid: Option<u32>,
    pub state: State,
    pub address: String,
    pub metrics: Option<String>,
    pub segments: Option<usize>,
    pub tails: Option<usize>,
    pub complete_lsn: Option<String>,
    pub lag_bytes: Option<u64>,
    pub journal_bytes: Option<u64>,
    pub layer_bytes: Option<u64>,
    pub pages_read: Option<u64>,
    pub damaged: Option<bool>,
    pub stranded: Option<bool>,
    pub mending: Option<bool>,
    /// Copies that it should have, and has not.
    pub lost: Option<usize>,
    pub copying: Option<usize>,
    pub copied_bytes: u64,
    pub copied_bytes_expected: u64,
    pub scrub: Option<Scrub>,
    pub stopped_because: Option<String>,
}

/// What a node read again of what it has at rest, and what it found.
#[derive(Default, Debug, Serialize)]
pub struct Scrub {
    pub running: bool,
    pub last_ended_at: Option<u64>,
    pub bytes_checked: u64,
    pub bytes_expected: u64,
    pub files_damaged: u64,
    pub files_mended: u64,
    pub failed: Option<String>,
}

/// An instance.
#[derive(Default, Debug, Serialize)]
pub struct Instance {
    pub name: String,
    pub role: Option<Role>,
    /// PostgreSQL's postmaster, or mariadbd.
    pub pid: Option<u32>,
    pub process_pid: Option<u32>,
    pub state: State,
    pub address: String,
    pub metrics: Option<String>,
    pub replay_lsn: Option<String>,
    pub lag_ms: Option<u64>,
    /// Whether a reader receives the writer's log. While it does not, its lag grows with the silence.
    pub hears_writer: Option<bool>,
    pub promotion_tier: u8,
    pub pages_read: Option<u64>,
    pub cache: Option<CacheStatus>,
    pub activity: Option<String>,
    pub failure: Option<String>,
    /// The changed settings that only a restart applies.
    pub pending_restart: Option<Vec<String>>,
}

/// URLs for clients.
#[derive(Default, Debug, Serialize)]
pub struct Endpoints {
    pub cluster: String,
    pub reader: Option<String>,
    pub custom: BTreeMap<String, String>,
    pub instances: BTreeMap<String, String>,
}

/// The control process.
#[derive(Default, Debug, Serialize)]
pub struct Control {
    pub state: State,
    pub pid: Option<u32>,
    pub api: (),
    pub metrics: Option<String>,
}

/// The cluster endpoint.
#[derive(Default, Debug, Serialize)]
pub struct Proxy {
    pub state: State,
    pub pid: Option<u32>,
    pub metrics: Option<String>,
}

/// The agent.
#[derive(Default, Debug, Serialize)]
pub struct Agent {
    pub running: bool,
    pub metrics: Option<String>,
}
