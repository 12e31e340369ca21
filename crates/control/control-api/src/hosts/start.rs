//! Creating and starting a host's directory.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Setting;
use crate::clusters::{ImportSource, Imported, RestoreSource};
use crate::encryption::MasterKeyOptions;
use crate::engine::{EngineName, EngineVersion};
use crate::membership::JoinOptions;
use crate::regions::RegionJoinOptions;

/// Each daemon takes two ports, and a new writer takes new ones.
pub const PORTS_COUNT_MIN: u16 = 32;

/// Creates the directory and its first cluster if they do not exist, and starts all daemons.
///
/// What is not given keeps its stored value. The engine's settings are also read from the caller's environment.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StartHost {
    /// The engine of the first cluster.
    pub engine: Option<EngineName>,
    /// The engine's version; by default the newest that is installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
    /// The port of its cluster endpoint.
    pub port: Option<u16>,
    /// The range from which the daemons' ports are chosen.
    pub ports: Option<PortRange>,
    /// Readers are added until the first cluster has this many.
    pub readers: Option<usize>,
    /// The first cluster gets this many writers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writers: Option<usize>,
    /// Settings to store.
    pub settings: Vec<Setting>,
    /// The availability zone of this host.
    pub zone: Option<String>,
    /// The port on which other hosts reach this one.
    pub gateway_port: Option<u16>,
    /// The one name under which clients reach the endpoints of all hosts, or `none`.
    pub endpoint_name: Option<String>,
    /// A new directory joins existing hosts, and gets their clusters instead of a new one.
    pub join: Option<JoinOptions>,
    /// A new directory becomes a region whose first cluster is a secondary of a global database.
    pub region_join: Option<RegionJoinOptions>,
    /// What only a new cluster uses.
    pub creation: CreationOptions,
    /// The backup from which the first cluster is restored.
    pub restore: Option<RestoreSource>,
    /// The stock PostgreSQL that the first cluster copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportSource>,
    /// The absolute path of a file that stands for that server's `pg_hba.conf`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import_hba: Option<std::path::PathBuf>,
    /// The restored cluster runs its subscriptions, replication and scheduled jobs.
    pub with_jobs: bool,
    /// A directory that was copied while it was running is accepted.
    pub trust_copy: bool,
    /// The directory's data may be lost, so it may be on a file system in memory. This is stored.
    #[serde(default)]
    pub is_temporary: bool,
    /// The call supervises the agent, and returns only after SIGTERM, SIGINT or [`StopHost`](super::StopHost) has stopped everything.
    pub foreground: bool,
}

/// The options that are fixed when a cluster is created.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct CreationOptions {
    /// The locale of PostgreSQL's databases, such as `en_US.UTF-8`; by default `C.UTF-8`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locale: Option<String>,
    /// It does not get the automatic backup.
    #[serde(default)]
    pub without_backup: bool,
    /// Additional arguments for initdb.
    pub initdb_arguments: Vec<String>,
    /// The size of a protection group.
    pub group_bytes: Option<u64>,
    /// The size of a stripe.
    pub stripe_bytes: Option<u64>,
    /// All six segments of a protection group store pages, and not only three.
    pub has_only_full_segments: bool,
    /// Three segments of a protection group remain tail segments even when there are six disks.
    #[serde(default)]
    pub keeps_tail_segments: bool,
    /// The master key under which the cluster is encrypted from its first byte.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<MasterKeyOptions>,
}

/// A range of ports, including both ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PortRange {
    /// The lowest port.
    pub first: u16,
    /// The highest port.
    pub last: u16,
}

impl PortRange {
    /// Whether the range has room for the daemons of a cluster.
    pub fn is_usable(self) -> bool {
        let span = self.last.checked_sub(self.first);
        0 < self.first && span.is_some_and(|span| PORTS_COUNT_MIN - 1 <= span)
    }
}

/// The result of [`StartHost`].
#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum HostStart {
    /// The daemons run in the background.
    Running(RunningHost),
    /// The daemons ran in the foreground, and have stopped.
    Stopped(super::HostStopped),
}

/// A directory whose daemons run. Its URLs hold passwords.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RunningHost {
    /// The data directory.
    pub directory: PathBuf,
    /// The name of this host, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The URL of the cluster endpoint of `main`, unless that cluster was removed.
    pub cluster_endpoint: Option<String>,
    /// The URL of its reader endpoint, if it has one.
    pub reader_endpoint: Option<String>,
    /// What its writer reported when it started.
    pub notices: Vec<String>,
    /// The report of its import, if this start has made one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Box<Imported>>,
    /// The other clusters that are available.
    pub additional_clusters: Vec<AdditionalCluster>,
}

/// A cluster other than `main`.
#[derive(Clone, Serialize, Deserialize)]
pub struct AdditionalCluster {
    /// Its name.
    pub name: String,
    /// The URL of its cluster endpoint.
    pub url: String,
}

/// For a caller that is root: checks a [`StartHost`], gives the directory to the service account, and installs the program there.
///
/// The caller then repeats the start as that account. There is no account in the result if the start only has to wait for an
/// earlier one, which root can do itself.
#[derive(Clone, Serialize, Deserialize)]
pub struct PrepareAccount {
    /// The start that will follow.
    pub start: StartHost,
}

/// How to run the installed program as the account that owns the directory.
#[derive(Clone, Serialize, Deserialize)]
pub struct ServiceAccount {
    /// The program that changes to the account.
    pub launcher: PathBuf,
    /// Its arguments, which end with the installed program.
    pub arguments: Vec<String>,
    /// Variables to set. They may hold the credentials of an object store.
    pub environment: BTreeMap<String, String>,
}
