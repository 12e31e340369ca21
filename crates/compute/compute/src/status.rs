//! What the instance tells about itself: one line of JSON a connection on `DIR/run/NAME.status`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

use local_requests::{accept, listen};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use units::{GroupId, Lsn};
use volume::CopyStanding;
use volume::descriptor::MemberDescriptor;
use volume::fleet::Fleet;

use crate::slots::SlotStatus;

/// A writer that has been unable to commit for this long counts as unavailable.
pub const STALL_MS_MAX: u64 = 5_000;

/// What an instance does for its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It holds the epoch.
    Writer,
    /// It follows the writer's log, and answers queries that change nothing.
    Reader,
}

/// How far an instance is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InstanceState {
    /// No commit returns yet.
    #[default]
    Starting,
    /// Its server runs, and its log is shipped.
    Available,
    /// It was told to end.
    Stopped,
}

/// Whether there are copies enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Quorum {
    /// There are.
    Ok,
    /// There are not, or the instance does not know yet.
    #[default]
    #[serde(other)]
    Lost,
}

impl From<bool> for Quorum {
    fn from(holds: bool) -> Quorum {
        if holds { Quorum::Ok } else { Quorum::Lost }
    }
}

/// Where the instance stands. Numbers are counts since the start of the process unless they say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct InstanceStatus {
    /// Name of the instance.
    pub name: String,
    /// None while a writer has no reign.
    pub role: Option<Role>,
    /// How far it is.
    pub state: InstanceState,
    /// What it is doing right now, in words.
    pub activity: String,
    /// What keeps the server from starting, if a person has to put it right: what is wrong, and in a last line that begins with
    /// `hint:` what to do. Absent while nothing is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The last WAL record that this process has refused because of an unknown layout, and a line with a hint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_record: Option<String>,
    /// Of the leading one of several writers: a sentence for each table that does not work well with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables_at_risk: Vec<String>,
    /// What the server's last start has changed that an operator has to know, such as subscriptions that were disabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// Its server is stopped until a client needs it. The state is `Stopped`, and `Starting` while it resumes.
    #[serde(default)]
    pub is_paused: bool,
    /// It holds the epoch of a secondary region, and runs no server. Its role is `Writer`, and it is `Available` once it has a volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_receiver: bool,
    /// Of a writer whose cluster is meant to pause: why it cannot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_awake_by: Vec<String>,
    /// Its reign.
    pub epoch: Option<u64>,
    /// The server's first process.
    pub postmaster_pid: Option<u32>,
    /// This process.
    pub process_pid: u32,
    /// The user ID of the server, or why it runs as the daemons' user. Earlier releases report neither.
    #[serde(default)]
    pub server_user: Option<Result<u32, String>>,
    /// The cluster was encrypted when this process started, so its servers' local files are.
    #[serde(default)]
    pub encrypts_local_files: bool,
    /// Where the server listens.
    pub address: String,
    /// The volume's durable LSN.
    pub durable_lsn: Option<String>,
    /// Of a reader: how far it has replayed the log.
    #[serde(default)]
    pub replay_lsn: Option<String>,
    /// Of a reader: the age of the oldest durable log that it has not replayed, and at least the time for which it has heard no
    /// writer.
    #[serde(default)]
    pub lag_ms: Option<u64>,
    /// Of a reader whose server runs: whether it receives the writer's log.
    #[serde(default)]
    pub hears_writer: Option<bool>,
    /// Of a MariaDB reader: the size of the pages that it keeps on its own disk, for the metrics.
    #[serde(skip)]
    pub changed_bytes: Option<u64>,
    /// Of a writer on several hosts: whether it holds the read lease. Without it, statements wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds_lease: Option<bool>,
    /// Of a writer: how long no commit could complete, because its log has not become durable or it lacks a quorum or its lease.
    #[serde(default)]
    pub stalled_ms: u64,
    /// Of a writer: its consecutive failures to start a server, apart from those without a quorum.
    #[serde(default)]
    pub failed_starts_count: u32,
    /// Log received from the server and not durable yet, in bytes.
    pub in_flight_bytes: u64,
    /// Bytes of all relation forks in the volume.
    pub size_bytes: u64,
    /// Protection groups.
    pub groups: u64,
    /// Bytes that the groups there are have room for, in relation forks. What is dropped or truncated comes back here.
    pub free_bytes: u64,
    /// For how long old versions of pages are kept.
    #[serde(default)]
    pub retention_seconds: u64,
    /// Less is kept, since a storage node's disk is nearly full.
    #[serde(default)]
    pub retention_gives_way: bool,
    /// The storage nodes' disks are down to their reserve, so the server refuses growth.
    #[serde(default)]
    pub is_full: bool,
    /// Below this LSN neither versions nor log are kept.
    #[serde(default)]
    pub floor_lsn: Option<String>,
    /// The same, for the metrics.
    #[serde(skip)]
    pub floor: Lsn,
    /// Where that LSN would be if only the retention period and the next start needed old versions.
    #[serde(default)]
    pub retained_from: u64,
    /// Where it would be if only the backup did.
    #[serde(default)]
    pub unarchived_from: u64,
    /// Bytes sent to storage nodes, framing and all copies included.
    pub log_bytes_shipped: u64,
    /// Bytes of log received from the server.
    pub log_bytes_received: u64,
    /// Pages read from storage nodes, also those that were read ahead.
    pub pages_read: u64,
    /// Of what backends asked for: pages that had been read ahead.
    pub pages_read_ahead: u64,
    /// The page cache on the writer's host; null while the server has none.
    #[serde(default)]
    pub cache: Option<CacheStatus>,
    /// The work of parallel query, if the running server has that feature.
    #[serde(default)]
    pub parallel_query: Option<ParallelQueryStatus>,
    /// The asynchronous commits of a writer's latest server.
    #[serde(default)]
    pub async_commits: AsyncCommitStatus,
    /// The commits of that server that have released their locks early.
    #[serde(default)]
    pub early_commits: EarlyCommitStatus,
    /// Of a writer: its logical replication slots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replication_slots: Vec<SlotStatus>,
    /// The memory of the running server.
    #[serde(default)]
    pub memory: Option<MemoryStatus>,
    /// The server's processes or threads that serve clients.
    #[serde(default)]
    pub backends: u64,
    /// Which quorums hold.
    pub quorum: QuorumStatus,
    /// How each copy of the volume stands, for the metrics.
    #[serde(skip)]
    pub copies: Vec<CopyStanding>,
    /// Up to where the volume is durable, for the metrics.
    #[serde(skip)]
    pub durable: Lsn,
    /// Copies that are being replaced.
    #[serde(default)]
    pub changes: Vec<ChangeStatus>,
    /// Storage nodes whose copies ought to be replaced, while no other node of their zone can take them.
    #[serde(default)]
    pub without_spare: Vec<String>,
}

impl InstanceStatus {
    /// Removes the last report about the server's memory, backends and scans if it no longer runs.
    pub(crate) fn forget_ended_server(&mut self) {
        if self.postmaster_pid.is_none() {
            (self.memory, self.backends, self.parallel_query) = (None, 0, None);
        }
    }

    /// Whether it is a writer that has been unable to commit for [`STALL_MS_MAX`].
    pub fn is_stalled(&self) -> bool {
        STALL_MS_MAX <= self.stalled_ms
    }

    /// Whether it is a writer that has lost its write quorum, or is stalled for another reason.
    pub fn cannot_commit(&self) -> bool {
        self.is_stalled() || (self.quorum.write == Quorum::Lost && !self.quorum.missing.is_empty())
    }

    /// Whether a client would be served, if necessary after a resume.
    pub fn accepts_clients(&self) -> bool {
        self.state == InstanceState::Available || self.is_paused
    }
}

/// How much memory a running server has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemoryStatus {
    /// The assigned capacity for which it is sized now. It changes when a resize is complete. A server of a fixed size has none.
    pub capacity_bytes: Option<u64>,
    /// The capacity to which it can grow without a restart.
    pub capacity_bytes_max: u64,
    /// The amount of distinct data that its buffers and caches can hold.
    pub cacheable_bytes: u64,
    /// The amount that they hold.
    pub cached_bytes: u64,
}

/// The asynchronous commits since the server started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AsyncCommitStatus {
    /// The loss window. With 0, all commits are synchronous.
    pub window_ms: u64,
    /// The commits that were acknowledged without waiting for the quorum.
    pub commits: u64,
    /// The commits that had to wait because the window was full or suspended.
    pub waits: u64,
    /// The WAL between the durable LSN and the last asynchronous commit.
    pub pending_bytes: u64,
}

/// Early lock release since the server started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EarlyCommitStatus {
    /// The commits that have released their locks before they were durable.
    pub commits: u64,
    /// The times that a session has waited for such a commit of another one.
    pub waits: u64,
}

/// The page cache.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CacheStatus {
    /// Memory that it may take for pages.
    pub size_bytes: u64,
    /// Of that: pages that are there.
    pub used_bytes: u64,
    /// Pages that the server wanted and that were there, since it started.
    pub hits: u64,
    /// Pages that the server wanted and that were not.
    pub misses: u64,
    /// Disk that it may take for pages that have no place in memory; 0: none.
    pub disk_size_bytes: u64,
    /// Of that: pages that are there.
    pub disk_used_bytes: u64,
    /// Of the misses: pages that were on disk.
    pub disk_hits: u64,
    /// Why the server does without the cache, if it should have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why the disk is not used any more, if it should be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_failure: Option<String>,
}

/// The work of parallel query since the server started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ParallelQueryStatus {
    /// The scans that have started.
    pub scans: u64,
    /// The pages that the server has evaluated.
    pub local_pages: u64,
    /// The pages that storage nodes have evaluated.
    pub storage_pages: u64,
    /// The pages that were left to the server's own executor, by reason.
    pub handed_back_pages: BTreeMap<String, u64>,
    /// The pages that were sent to storage, and came back to be evaluated by the server.
    pub declined_pages: u64,
    /// The size of the storage nodes' answers.
    pub storage_bytes: u64,
    /// The rows that Bloom filters have removed.
    pub bloom_filtered_rows: u64,
}

/// One copy's replacement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChangeStatus {
    /// Its group.
    pub group: u32,
    /// The node that loses its copy.
    pub leaving: String,
    /// The node that gets one.
    pub joining: String,
    /// What it is doing, in words.
    pub activity: String,
    /// Bytes copied so far, about.
    pub copied_bytes: u64,
    /// Bytes there are to copy, about.
    pub copied_bytes_expected: u64,
    /// Why, in words, if it began by itself for a full or slow disk.
    #[serde(default)]
    pub why: Option<String>,
}

impl ChangeStatus {
    /// How far a new copy is.
    pub(crate) fn of(group: GroupId, joining: &MemberDescriptor, activity: &str, fleet: &Fleet) -> ChangeStatus {
        let report = fleet.report_of(joining);
        ChangeStatus {
            group: group.raw(),
            joining: joining.node.clone(),
            activity: activity.to_owned(),
            copied_bytes: report.map_or(0, |report| report.copied_bytes),
            copied_bytes_expected: report.map_or(0, |report| report.copied_bytes_expected),
            ..ChangeStatus::default()
        }
    }
}

/// Which quorums hold, and who is missing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// For commits.
    pub write: Quorum,
    /// For an opening.
    pub read: Quorum,
    /// Storage nodes that do not answer.
    pub missing: Vec<String>,
}

/// The status as all tasks of the instance process share it.
pub type SharedStatus = Rc<RefCell<InstanceStatus>>;

/// Answers on the status socket for ever.
pub async fn serve(socket: &Path, status: SharedStatus) -> io::Result<()> {
    let listener = listen(socket)?;
    loop {
        let mut stream = accept(|| listener.accept()).await.0;
        status.borrow_mut().forget_ended_server();
        let mut line = serde_json::to_vec(&*status.borrow())?;
        line.push(b'\n');
        // The command may have gone; that is its own business.
        if let Err(error) = stream.write_all(&line).await {
            tracing::debug!(%error, "status.answer");
        }
    }
}
