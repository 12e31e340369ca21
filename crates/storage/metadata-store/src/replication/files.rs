//! The files in which a host records its part in the store, and the command line of its etcd member.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::StoreError;
use crate::etcd::api::{Api, peer_url};
use crate::file::{io, remove_if_present};
use crate::incarnation::Incarnation;
use crate::report::Member;

/// Names the etcd program, in the environment.
const PROGRAM_VARIABLE: &str = "BOREALIS_ETCD";
/// The member's socket for clients. etcd requires the form of a host and a port.
const CLIENT_SOCKET: &str = "client:0";
const DATA_PREFIX: &str = "data-";

/// Where a host keeps its part of the store.
#[derive(Clone, Debug)]
pub struct Files {
    /// The redb file. The host's record and its snapshot are beside it.
    pub redb: PathBuf,
    /// etcd's working directory, with its sockets and its data.
    pub etcd: PathBuf,
}

/// What a host remembers across restarts. Only its control process writes it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The highest one that the host has heard of.
    pub(crate) incarnation: Incarnation,
    /// That incarnation's members, as last reported.
    pub(crate) members: Vec<Member>,
    pub(crate) own: Option<LocalMember>,
}

/// The etcd member that this host is to run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LocalMember {
    pub(crate) incarnation: Incarnation,
    pub(crate) host: String,
    /// The ID under which it was added; `None` for the first member of a cluster.
    pub(crate) added_as: Option<u64>,
    /// The ID that it has reported. From then on it must never start without its data.
    pub(crate) started_as: Option<u64>,
    /// The hosts of all members at the time when it was added.
    pub(crate) initial_hosts: Vec<String>,
}

/// The etcd program, if it is installed.
pub fn etcd_program() -> Option<PathBuf> {
    let candidates = match std::env::var_os(PROGRAM_VARIABLE) {
        Some(program) => vec![program.into()],
        None => vec![PathBuf::from("/usr/bin/etcd"), PathBuf::from("/usr/local/bin/etcd")],
    };
    candidates.into_iter().find(|program| program.is_file())
}

impl Files {
    /// The member that this host is to run.
    pub fn member(&self) -> Result<Option<LocalMember>, StoreError> {
        Ok(load::<Record>(&self.record())?.and_then(|record| record.own))
    }

    /// Whether that member answers and knows a leader.
    pub async fn is_member_ready(&self) -> bool {
        let api = Api::new(self.client_socket());
        matches!(tokio::task::spawn_blocking(move || api.status()).await, Ok(Ok(status)) if status.leader != 0)
    }

    pub(crate) fn record(&self) -> PathBuf {
        self.redb.with_file_name("membership.json")
    }

    pub(crate) fn snapshot(&self) -> PathBuf {
        self.redb.with_file_name("snapshot.json")
    }

    pub(crate) fn purge_record(&self) -> PathBuf {
        self.redb.with_file_name("purge.json")
    }

    pub(crate) fn sealed(&self) -> PathBuf {
        self.redb.with_extension("sealed")
    }

    pub(crate) fn client_socket(&self) -> PathBuf {
        self.etcd.join(CLIENT_SOCKET)
    }

    /// Deletes the data of all members but this one, and the client socket, which etcd does not replace. No member may be running.
    pub fn clean_up_for(&self, member: Option<&LocalMember>) -> Result<(), StoreError> {
        for path in self.former_data(member)? {
            std::fs::remove_dir_all(&path).map_err(io(&path))?;
        }
        remove_if_present(&self.client_socket())
    }

    /// The data directories of all members but this one.
    pub(crate) fn former_data(&self, member: Option<&LocalMember>) -> Result<Vec<PathBuf>, StoreError> {
        if !self.etcd.try_exists().map_err(io(&self.etcd))? {
            return Ok(Vec::new());
        }
        let (kept, mut names) = (member.map(LocalMember::data_directory), names_in(&self.etcd)?);
        names.retain(|name| name.starts_with(DATA_PREFIX) && Some(name) != kept.as_ref());
        Ok(names.iter().map(|name| self.etcd.join(name)).collect())
    }
}

impl LocalMember {
    /// The name of its data directory, which identifies it.
    pub fn data_directory(&self) -> String {
        format!("{DATA_PREFIX}{}-{:x}", self.incarnation.0, self.added_as.unwrap_or(0))
    }

    /// etcd's arguments. It must run in [`Files::etcd`], and opens no TCP port.
    pub fn arguments(&self) -> Vec<String> {
        let members = Vec::from_iter(
            self.initial_hosts
                .iter()
                .map(|host| format!("{host}={}", peer_url(host))),
        );
        let own = [
            format!("--name={}", self.host),
            format!("--data-dir={}", self.data_directory()),
            format!("--listen-peer-urls={}", peer_url(&self.host)),
            format!("--initial-advertise-peer-urls={}", peer_url(&self.host)),
            format!("--listen-client-urls=unix://{CLIENT_SOCKET}"),
            format!("--advertise-client-urls=unix://{CLIENT_SOCKET}"),
            format!("--initial-cluster={}", members.join(",")),
            format!("--initial-cluster-state={}", self.id().map_or("new", |_| "existing")),
            // Members of different incarnations refuse each other.
            format!("--initial-cluster-token=borealis-{}", self.incarnation.0),
        ];
        let common = [
            "--heartbeat-interval=100",
            "--election-timeout=500",
            "--pre-vote",
            "--auto-compaction-mode=revision",
            "--auto-compaction-retention=1000",
            "--snapshot-count=1000",
            // etcd keeps the WAL files that it still needs. Older ones may have secrets from before their encryption.
            "--max-wals=1",
            // etcd's own check refuses to add a learner while any member is down. The membership planner protects the majority.
            "--strict-reconfig-check=false",
            "--logger=zap",
            "--log-level=warn",
        ];
        own.into_iter().chain(common.map(str::to_owned)).collect()
    }

    pub(crate) fn id(&self) -> Option<u64> {
        self.added_as.or(self.started_as)
    }
}

/// Reads a JSON file, which may be absent. The error does not quote it, because it may hold secrets.
pub(crate) fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StoreError> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => serde_json::from_slice(&text.map_err(io(path))?).map_err(|_| io(path)(ErrorKind::InvalidData.into())),
    }
}

/// Replaces a JSON file atomically and durably.
pub(crate) fn save(path: &Path, value: &impl Serialize) -> Result<(), StoreError> {
    ::io::replace_file(path, crate::update::encode(value).as_bytes(), ::io::Access::OwnerOnly).map_err(io(path))
}

/// The names of a directory's entries.
pub(crate) fn names_in(directory: &Path) -> Result<Vec<String>, StoreError> {
    let entries = std::fs::read_dir(directory).map_err(io(directory))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect::<std::io::Result<_>>().map_err(io(directory))
}
