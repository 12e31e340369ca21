//! Jobs and events: what is being done to the clusters, and what has happened to them.

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::time::Time;

/// Lists the running jobs and those that have ended recently, oldest first. A call that names a cluster gets only that one's.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListJobs;

/// An operation that is recorded step by step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// Its id.
    pub id: String,
    /// What it does.
    pub kind: JobKind,
    /// The cluster that it creates, changes or removes.
    pub cluster: String,
    /// Whether it has ended, and how.
    pub state: JobState,
    /// The step that it is at, or at which it ended.
    pub step: JobStep,
    /// How far that step is, if it can be measured.
    pub progress: Option<JobProgress>,
    /// How often another process has taken it over.
    pub resumptions_count: u32,
    /// When it began.
    pub started_at: Time,
    /// When it ended.
    pub ended_at: Option<Time>,
    /// Why it has failed, or is being rolled back.
    pub error: Option<Error>,
}

/// What a job does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobKind {
    /// It creates an empty cluster.
    Create,
    /// It creates a clone.
    Clone,
    /// It restores a backup.
    Restore,
    /// It creates a secondary cluster of a global database.
    Attach,
    /// It backtracks a cluster.
    Backtrack,
    /// It upgrades a cluster to a later major version.
    Upgrade,
    /// It only rehearses such an upgrade.
    UpgradeCheck,
    /// It removes a cluster.
    Remove,
}

/// Whether a job has ended, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobState {
    /// A process carries it out, or the agent is about to resume it.
    Running,
    /// It is complete.
    Succeeded,
    /// It has failed.
    Failed,
}

/// A step of a job. Each can be repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobStep {
    /// The new cluster gets its folder and its records.
    Registering,
    /// The new cluster gets its volume.
    CreatingVolume,
    /// The new cluster's instances start.
    Starting,
    /// What there is of the new cluster is removed.
    RollingBack,
    /// The backtrack or the upgrade is recorded for the writer.
    Requesting,
    /// The writer carries the backtrack out.
    Backtracking,
    /// A temporary clone is upgraded.
    Rehearsing,
    /// The writer carries the upgrade out, while the endpoints hold the clients.
    Upgrading,
    /// The new version serves the clients, and collects the planner's statistics.
    Analyzing,
    /// The cluster is removed.
    Removing,
}

/// How far a step is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct JobProgress {
    /// The bytes that are done.
    pub done_bytes: u64,
    /// The bytes of the whole step.
    pub total_bytes: u64,
}

/// Lists events, oldest first. A call that names a cluster gets only that one's.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListEvents {
    /// Earlier events are left out.
    pub since: Option<Time>,
}

/// Something that has happened.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    /// When it happened.
    pub time: Time,
    /// The cluster that it concerns.
    pub cluster: String,
    /// A stable name, such as `failover`, `job-failed` or `add-reader`.
    pub kind: String,
    /// What happened, in words.
    pub message: String,
    /// The instance or the snapshot that it concerns, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
}

/// The resource that an event concerns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Source {
    /// What it is.
    pub kind: SourceKind,
    /// Its name. An instance has its identifier in the AWS API here.
    pub name: String,
}

/// The kinds of resources that have events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceKind {
    /// A cluster.
    Cluster,
    /// An instance.
    Instance,
    /// A snapshot.
    Snapshot,
}

impl Event {
    /// An event of the present.
    pub fn now(cluster: &str, kind: &str, message: impl Into<String>) -> Event {
        Event {
            time: Time::now(),
            cluster: cluster.to_owned(),
            kind: kind.to_owned(),
            message: message.into(),
            source: None,
        }
    }

    /// The same event, which concerns this resource.
    #[must_use]
    pub fn about(self, kind: SourceKind, name: impl Into<String>) -> Event {
        let name = name.into();
        let source = Some(Source { kind, name });
        Event { source, ..self }
    }
}
