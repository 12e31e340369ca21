//! The status of a cluster. Whatever a daemon reports itself is null while it does not answer.

mod daemons;
mod diagnosis;
mod volume;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::backups::{Backup, Unfetched};
use crate::clusters::ListedCluster;
use crate::encryption::Encryption;
use crate::global::GlobalDatabase;
use crate::membership::ListedHost;
pub use daemons::{Agent, Api, Cache, Control, Instance, Isolation, ParallelQuery, Proxy, Role, Scrub, Storage};
pub use diagnosis::{Bundle, CollectBundle, Diagnose, Diagnosis, Finding, Level};
pub use volume::{Quorum, Quorums, ReplicationSlot, Segment, SegmentKinds, SegmentMove, SlotState, Volume};

operations! {
    /// A query for the status of a cluster.
    StatusRequest {
        Query GetStatus -> Status;
        Query GetHealth -> Health;
        Query GetTopology -> Topology;
        Query Diagnose -> Diagnosis;
        Query CollectBundle -> Bundle;
    }
}

/// Collects the status of a cluster and of its host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetStatus;

/// Collects only the health, without opening a session on any database server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetHealth;

/// Collects the status and the placement of the segments. It opens no session on any database server, so it suits polling.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetTopology;

/// Where a cluster's instances and segments are.
#[derive(Serialize, Deserialize)]
pub struct Topology {
    /// The status, without pending restarts and differences between settings files.
    pub status: Status,
    /// The segments of the cluster's volume, in the order of their protection groups.
    pub segments: Vec<Segment>,
}

/// A cluster and its host. If `main` was removed and no other cluster is named, the parts of the cluster are null or empty.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The summary.
    pub health: Health,
    /// Which failures the cluster survives; null while the placement of its segments is unknown.
    pub fault_tolerance: Option<FaultTolerance>,
    /// The hosts, once a host was invited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<ListedHost>,
    /// The hosts that have a vote in the metadata store, and whether each can cast it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata_hosts: BTreeMap<String, bool>,
    /// A sentence for each settings file of any host that differs from the published one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings_differences: Vec<String>,
    /// The cluster's permanent identifier.
    pub id: Option<String>,
    /// The cluster's tags.
    pub tags: BTreeMap<String, String>,
    /// The cluster's volume.
    pub volume: Option<Volume>,
    /// The host's storage nodes.
    pub storage: Vec<Storage>,
    /// The cluster's instances.
    pub instances: Vec<Instance>,
    /// The cluster's endpoints.
    pub endpoints: Option<Endpoints>,
    /// The host's remote access settings.
    pub network: Network,
    /// The host's control process.
    pub control: Control,
    /// The cluster's proxy.
    pub proxy: Option<Proxy>,
    /// The host's API process.
    pub api: Api,
    /// The host's agent.
    pub agent: Agent,
    /// All clusters of the host.
    pub clusters: Vec<ListedCluster>,
    /// The cluster's backup, if it has one.
    pub backup: Option<Backup>,
    /// The cluster's encryption at rest.
    #[serde(default)]
    pub encryption: Encryption,
    /// The global database to which the cluster belongs, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global: Option<GlobalDatabase>,
    /// Restored data that is still read from a backup. It is null once the nodes that answer have everything.
    pub unfetched: Option<Unfetched>,
}

impl Status {
    /// Whether the host of a daemon is a member that answers. A daemon of a single host names none.
    pub fn has_reachable_host(&self, name: Option<&str>) -> bool {
        name.is_none_or(|name| self.hosts.iter().any(|host| host.name == name && host.answers()))
    }

    /// Whether no process runs, as after `borealis down`.
    pub fn is_down(&self) -> bool {
        !self.agent.running
            && self.control.pid.is_none()
            && self.proxy.iter().all(|proxy| proxy.pid.is_none())
            && self.storage.iter().all(|node| node.pid.is_none())
            && self.instances.iter().all(|instance| instance.process_pid.is_none())
    }
}

/// The summary of a status.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Health {
    /// The health in one word.
    pub state: HealthState,
    /// Why the cluster is not healthy, the most serious reason first.
    pub reasons: Vec<String>,
    /// What an operator can do in this state. A fault that ends by itself has no hint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// With several hosts: their number, and which failures the cluster survives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [self.reasons.as_slice(), self.summary.as_slice()].concat();
        let colon = if parts.is_empty() { "" } else { ": " };
        write!(f, "{}{colon}{}", crate::word(&self.state), parts.join("; "))
    }
}

/// The failures that a cluster survives, in addition to those that have happened.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FaultTolerance {
    /// The same in words.
    pub summary: String,
    /// After these, commits resume without an operator. Only [`Loss::Host`] and [`Loss::Zone`] are assessed.
    pub service: Vec<Loss>,
    /// After these, no commit is lost.
    pub data: Vec<Loss>,
    /// Segments are moving, or are about to.
    pub moving: bool,
}

/// A kind of failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    /// Any one disk.
    Disk,
    /// Any three disks.
    ThreeDisks,
    /// Any one host.
    Host,
    /// Any one zone.
    Zone,
    /// Any one zone together with any other host.
    ZoneAndHost,
}

/// The health of a cluster in one word.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthState {
    /// Nothing needs attention.
    Healthy,
    /// Commits succeed, but something needs attention.
    Degraded,
    /// A new client of the cluster endpoint cannot commit.
    Unavailable,
    /// The cluster or its host was stopped.
    #[default]
    Stopped,
}

/// The URLs for clients, with the administrator's password.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Endpoints {
    /// The cluster endpoint, which leads to the writer.
    pub cluster: String,
    /// The reader endpoint, if the cluster has ever had a reader.
    pub reader: Option<String>,
    /// The custom endpoints, by name.
    pub custom: BTreeMap<String, String>,
    /// The direct address of each instance, by name.
    pub instances: BTreeMap<String, String>,
}

/// A host's remote access settings.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Network {
    /// The addresses on which every endpoint listens, in addition to 127.0.0.1.
    pub listen: Vec<IpAddr>,
    /// The host names and addresses that clients use.
    pub advertise: Vec<String>,
    /// The networks whose clients may log in, in CIDR notation.
    pub allow: Vec<String>,
    /// Whether clients beyond loopback must use TLS.
    pub require_tls: bool,
}

impl Network {
    /// Describes the settings in one line, unless nothing is configured.
    pub fn summary(&self) -> Option<String> {
        if self.listen.iter().all(IpAddr::is_loopback) {
            let text = "remote access:    off; the allowed networks take effect with `borealis up --listen ADDRESS`";
            return (!self.allow.is_empty()).then(|| text.to_owned());
        }
        let listen: Vec<String> = self.listen.iter().map(IpAddr::to_string).collect();
        let tls = if self.require_tls { "required" } else { "optional" };
        let allowed = match self.allow.is_empty() {
            true => "nobody (see `borealis up --allow CIDR`)".to_owned(),
            false => self.allow.join(", "),
        };
        Some(format!(
            "remote access:    listening on {}; TLS {tls}; allowed: {allowed}",
            listen.join(", ")
        ))
    }
}
