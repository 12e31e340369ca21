//! The status of each daemon. A `probe_error` says why a daemon did not answer, unless that is because it is not running.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::instances::State;
use crate::scaling::InstanceCapacity;

/// A storage node.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Storage {
    /// Its name.
    pub name: String,
    /// Its host, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Its zone.
    pub zone: String,
    /// Its process.
    pub pid: Option<u32>,
    /// Its state.
    pub state: State,
    /// Why it did not answer.
    pub probe_error: Option<String>,
    /// Where it listens.
    pub address: String,
    /// Where it serves its metrics.
    pub metrics: Option<String>,
    /// The number of its segments, of all volumes.
    pub segments: Option<usize>,
    /// How many of those are tail segments.
    pub tails: Option<usize>,
    /// It has the volume's log without a gap up to this LSN.
    pub complete_lsn: Option<String>,
    /// How far that is behind the durable LSN.
    pub lag_bytes: Option<u64>,
    /// The size of its journal.
    pub journal_bytes: Option<u64>,
    /// The size of its layer files.
    pub layer_bytes: Option<u64>,
    /// The pages that it has served since it started.
    pub pages_read: Option<u64>,
    /// It has a damaged segment, which is excluded from the quorum.
    pub damaged: Option<bool>,
    /// It lacks log that no other node has any more.
    pub stranded: Option<bool>,
    /// It is repairing a segment from its peers.
    #[serde(rename = "mending")]
    pub repairing: Option<bool>,
    /// The number of segments that it should have but lacks.
    pub lost: Option<usize>,
    /// The number of segments that it is copying from its peers.
    pub copying: Option<usize>,
    /// How much of those it has copied.
    pub copied_bytes: u64,
    /// Their total size.
    pub copied_bytes_expected: u64,
    /// Its scrubs.
    pub scrub: Option<Scrub>,
    /// Why it accepts no writes.
    pub stopped_because: Option<String>,
}

/// The current or last scrub of a node, and what all scrubs have found since the node started.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Scrub {
    /// A scrub is running.
    pub running: bool,
    /// When the last one ended, in Unix time.
    pub last_ended_at: Option<u64>,
    /// How much it has read.
    pub bytes_checked: u64,
    /// How much it has to read in all.
    pub bytes_expected: u64,
    /// The files that were found damaged.
    pub files_damaged: u64,
    /// The files that were repaired.
    #[serde(rename = "files_mended")]
    pub files_repaired: u64,
    /// Why it could not read everything.
    pub failed: Option<String>,
}

/// An instance.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Instance {
    /// Its name, which it keeps in any role.
    pub name: String,
    /// Its identifier, if the AWS API has given it one. Commands accept both names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
    /// Its host, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Its permanent identifier.
    pub id: String,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Its role; null for a former writer that is ending.
    pub role: Option<Role>,
    /// It has the writer's role in a secondary region, where it receives the primary's log and runs no server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_receiver: bool,
    /// Its database server: PostgreSQL's postmaster, or mariadbd.
    pub pid: Option<u32>,
    /// The instance process.
    pub process_pid: Option<u32>,
    /// Its state.
    pub state: State,
    /// Why it did not answer.
    pub probe_error: Option<String>,
    /// Where its database server listens.
    pub address: String,
    /// Where it serves its metrics.
    pub metrics: Option<String>,
    /// How far a reader has replayed the log.
    pub replay_lsn: Option<String>,
    /// A reader's replica lag.
    pub lag_ms: Option<u64>,
    /// Whether a reader receives the writer's log. Its lag grows while it does not.
    pub hears_writer: Option<bool>,
    /// Of a writer that has been unable to commit for several seconds: for how long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled_ms: Option<u64>,
    /// Readers of lower tiers are promoted first.
    pub promotion_tier: u8,
    /// The pages that it has read from storage nodes since it started.
    pub pages_read: Option<u64>,
    /// Its capacity, if it is serverless.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<InstanceCapacity>,
    /// Its page cache.
    pub cache: Option<Cache>,
    /// The work of parallel query, while PostgreSQL is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel_query: Option<ParallelQuery>,
    /// What it is doing, in words.
    pub activity: Option<String>,
    /// What prevents its server from starting.
    pub failure: Option<String>,
    /// The last WAL record that this process has refused because of an unknown layout, and a line with a hint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_record: Option<String>,
    /// Of the leading one of several writers: a sentence for each table that does not work well with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables_at_risk: Vec<String>,
    /// The changed settings that only a restart applies.
    pub pending_restart: Option<Vec<String>>,
    /// Whether its database server runs as a user of its own.
    pub isolation: Option<Isolation>,
}

/// Whether a database server is isolated from the daemons and from other clusters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Isolation {
    /// It runs as a user of its own.
    pub isolated: bool,
    /// The ID of that user.
    pub user_id: Option<u32>,
    /// Why it does not.
    pub reason: Option<String>,
}

/// The role of an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It accepts writes.
    Writer,
    /// It is a read replica.
    Reader,
}

/// The page cache of an instance. The counters start with its database server.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Cache {
    /// The memory that it may use.
    pub size_bytes: u64,
    /// The memory that holds pages.
    pub used_bytes: u64,
    /// The reads that it has served from memory.
    pub hits: u64,
    /// The other reads.
    pub misses: u64,
    /// The disk space that it may use.
    pub disk_size_bytes: u64,
    /// The disk space that holds pages.
    pub disk_used_bytes: u64,
    /// The misses that it has served from disk.
    pub disk_hits: u64,
    /// Why the server runs without the cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why the disk is no longer used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_failure: Option<String>,
}

/// Where parallel query has evaluated pages. The counters start with the database server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ParallelQuery {
    /// The scans that have started.
    pub scans: u64,
    /// The pages that the server has evaluated.
    pub local_pages: u64,
    /// The pages that storage nodes have evaluated.
    pub storage_pages: u64,
    /// The pages that were left to the server's own executor, by reason.
    pub handed_back_pages: BTreeMap<String, u64>,
}

/// The control process.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Control {
    /// Its state.
    pub state: State,
    /// Why it did not answer.
    pub probe_error: Option<String>,
    /// Its process.
    pub pid: Option<u32>,
    /// Always null, because it serves no HTTP API.
    pub api: (),
    /// Where it serves its metrics.
    pub metrics: Option<String>,
}

/// The API process, which serves the AWS APIs and the console.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Api {
    /// Its state.
    pub state: State,
    /// Its process.
    pub pid: Option<u32>,
    /// Where it listens.
    pub url: Option<String>,
    /// Where it serves its own metrics.
    pub metrics: Option<String>,
}

/// The proxy, which serves the endpoints.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Proxy {
    /// Its state.
    pub state: State,
    /// Its process.
    pub pid: Option<u32>,
    /// Where it serves its metrics.
    pub metrics: Option<String>,
}

/// The agent.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Agent {
    /// Whether it has answered.
    pub running: bool,
    /// Why it did not answer.
    pub probe_error: Option<String>,
    /// Where it serves its metrics.
    pub metrics: Option<String>,
}
