//! A host's key file: its copy of the wrapped keys, and the cluster of each volume. With it, daemons start without the metadata store.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, Layout};
use control_api::error;
use encryption::Assignments;
use key_service::MasterKey;
use serde::{Deserialize, Serialize};

use super::record::{KeyRecord, KeyVersion};

/// The content of `DIR/secrets/data-keys.json`. A directory that has never had an encrypted cluster has no such file.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyFile {
    /// The records by their [owners](owner_of). That of a removed cluster stays until its segments are gone.
    pub clusters: BTreeMap<String, KeyRecord>,
    /// The owner of each volume, whether it is encrypted or not.
    pub volumes: BTreeMap<String, String>,
    /// The volumes whose segments are being removed.
    pub discarded: BTreeSet<String>,
    /// The host has just joined or has lost the file, and does not know yet which clusters are encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
}

/// The [owner](Cluster::key_owner) of a cluster's keys.
pub fn owner_of(layout: &Layout) -> Result<String> {
    Ok(Cluster::load(layout)?.key_owner(layout))
}

/// The existing clusters by their owners.
pub fn owners(home: &Layout) -> Result<BTreeMap<String, Layout>> {
    let existing = home.clusters()?.into_iter().filter(|(_, cluster)| cluster.exists());
    Ok(existing
        .map(|(layout, cluster)| (cluster.key_owner(&layout), layout))
        .collect())
}

/// The master key of a cluster, if it is encrypted. No daemon has to run.
pub fn master_key(layout: &Layout) -> Result<Option<MasterKey>> {
    Ok(KeyFile::record_of(layout)?.map(|record| record.current.source().master))
}

impl KeyFile {
    /// Where the file is.
    pub fn path(layout: &Layout) -> PathBuf {
        layout.home().secret_file("data-keys.json")
    }

    /// Stands for a file that should exist and does not.
    pub fn missing() -> KeyFile {
        KeyFile {
            is_missing: true,
            ..KeyFile::default()
        }
    }

    /// Reads the file. `None` means that nothing in the directory is encrypted.
    pub fn load(layout: &Layout) -> Result<Option<KeyFile>> {
        let path = KeyFile::path(layout);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Cluster::load(&layout.home())?.uses_encryption().then(KeyFile::missing));
            }
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        let damaged = || {
            error!(Corruption, "{} is damaged", path.display();
            "the agent rebuilds it from the metadata store when it starts")
        };
        serde_json::from_slice(&text).map(Some).with_context(damaged)
    }

    /// Reads one cluster's record.
    pub fn record_of(layout: &Layout) -> Result<Option<KeyRecord>> {
        match KeyFile::load(layout)? {
            Some(mut file) => Ok(file.clusters.remove(&owner_of(layout)?)),
            None => Ok(None),
        }
    }

    /// Replaces the file durably. While an agent runs, no other process may do that.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        let path = KeyFile::path(layout);
        io::replace_file(&path, &serde_json::to_vec_pretty(self)?, io::Access::OwnerOnly)
            .with_context(|| format!("write {}", path.display()))
    }

    /// Merges other copies of records into the file's.
    pub fn merge(&mut self, records: &BTreeMap<String, KeyRecord>) {
        for (owner, record) in records {
            let merged = record.merged(self.clusters.get(owner));
            self.clusters.insert(owner.clone(), merged);
        }
    }

    /// The versions of all records.
    pub fn versions(&self) -> impl Iterator<Item = &KeyVersion> {
        self.clusters.values().flat_map(KeyRecord::versions)
    }

    /// The keys of each volume. One whose ID is damaged stays unknown, so it is not written.
    pub(crate) fn assignments(&self) -> Assignments {
        let assign = |(volume, owner): (&String, &String)| {
            Some((
                volume.parse().ok()?,
                self.clusters.get(owner).map(KeyRecord::assignment),
            ))
        };
        Assignments::Volumes(self.volumes.iter().filter_map(assign).collect())
    }
}
