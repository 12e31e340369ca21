//! The desired state of clusters in the metadata store: one record for each cluster, instance and endpoint.
//!
//! `cluster.json` is the host's assignment. It renders one generation of the desired state, so that daemons start and serve without
//! the store, and adds what the agent has chosen: ports, roles and stopped daemons.
//!
//! Invariants:
//! - A requested change raises the generation, in the store first.
//! - The higher generation wins. So an interrupted change is completed, and a store that was lost or went back in time undoes nothing.

pub mod settings;
pub mod shared;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use cluster_records::crash_points::{MIGRATION, crash_point};
use cluster_records::engine_name::Series;
use cluster_records::identity::Identity;
use cluster_records::layout::{
    Additional, Cluster, EndpointEntry, Exposure, InstanceEntry, Layout, Stage, StorageEntry, WriterMode,
};
use cluster_records::network::AllowList;
use cluster_records::records;
use control_api::engine::EngineName;
use control_api::require;
use control_api::scaling::ScalingSettings;
use metadata_store::{Entry, RedbStore, Store, Transaction};
use serde::{Deserialize, Serialize};
use supervision::Process;

pub use shared::update;

const PREFIX: &str = "desired/";

/// A cluster's own record.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    /// Raised by every requested change.
    pub generation: u64,
    /// The cluster's name.
    pub name: String,
    /// Its id and tags.
    pub identity: Identity,
    /// What it runs.
    pub engine: EngineName,
    /// See [`Series::stored`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub major: Option<Series>,
    /// It cannot be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_deletion_protection: bool,
    /// It is to run no server.
    pub is_stopped: bool,
    /// How it follows its load.
    #[serde(default, skip_serializing_if = "ScalingSettings::is_default")]
    pub scaling: ScalingSettings,
    #[serde(default, skip_serializing_if = "WriterMode::is_single")]
    writers: WriterMode,
    port: u16,
    reader_port: Option<u16>,
    #[serde(default, skip_serializing_if = "AllowList::is_default")]
    allow: AllowList,
    #[serde(default, skip_serializing_if = "Exposure::is_default")]
    exposure: Exposure,
    additional: Option<Additional>,
    storage: Vec<StorageEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    successors: Vec<InstanceEntry>,
}

/// What the store has of one cluster, apart from its settings.
pub struct Desired {
    /// The cluster's own record.
    pub head: Head,
    /// Its instances, oldest first.
    pub instances: Vec<InstanceEntry>,
    /// Its custom endpoints, oldest first.
    pub endpoints: Vec<EndpointEntry>,
}

/// The entries of one cluster, as one read has found them.
struct Stored {
    prefix: String,
    entries: Vec<Entry>,
}

/// Commits a requested change as the next generation. The caller then stores the cluster's file.
pub fn commit(layout: &Layout, cluster: &mut Cluster) -> Result<()> {
    commit_to(&layout.store()?, layout.name(), cluster)
}

/// Returns the cluster as it is to be, if the store has a later generation. Otherwise the store gets what it lacks.
pub fn synchronize(layout: &Layout, cluster: &Cluster) -> Result<Option<Cluster>> {
    synchronize_with(&layout.store()?, layout.name(), cluster)
}

/// The desired state of the cluster with this id.
pub fn read(store: &dyn Store, id: &str) -> Result<Option<Desired>> {
    Stored::read(store, id)?.decode()
}

/// Deletes all records of a cluster that was removed.
pub fn forget(store: &dyn Store, id: &str) -> Result<()> {
    settings::forget(store, id)?;
    cluster_records::iam::forget(store, id)?;
    let entries = records::read(store, &prefix_of(id))?;
    records::delete(store, &Vec::from_iter(entries.into_iter().map(|entry| entry.key)))
}

/// Readies the store and the files of all clusters for an agent, and migrates those of an earlier release.
///
/// The directory's own file already has the present format, so earlier releases refuse it. Every step can be repeated.
pub fn adopt(home: &Layout) -> Result<()> {
    let [begin, migrated, identified, published] = MIGRATION;
    crash_point(begin);
    // One that has outlived its agent has migrated the store. If it is paused, the agent synchronizes with it later.
    let control = Process::from_file(&home.pid_file("control"), home.directory());
    if control.is_none() && cluster_records::hosts::Hosts::load(home)?.is_none() {
        RedbStore::open(&home.metadata_file()).context("open the metadata store")?;
    }
    crash_point(migrated);
    for (layout, mut cluster) in home.clusters()? {
        if cluster.assign_ids()? {
            cluster.store(&layout)?;
        }
        crash_point(identified);
        if !control.is_some_and(|control| control.is_stopped()) && cluster.stage() != Stage::Removed {
            synchronize(&layout, &cluster)?
                .iter()
                .try_for_each(|newer| newer.store(&layout))?;
        }
        crash_point(published);
    }
    Ok(())
}

fn prefix_of(id: &str) -> String {
    format!("{PREFIX}{id}/")
}

fn commit_to(store: &dyn Store, name: &str, cluster: &mut Cluster) -> Result<()> {
    let stored = Stored::read(store, &cluster.identity.id)?;
    let generation = stored.decode()?.map(|desired| desired.head.generation);
    require!(generation <= Some(cluster.generation), Busy, "an earlier change of {name} is being completed"; "try again");
    cluster.generation += 1;
    stored.replace(store, name, cluster)
}

fn synchronize_with(store: &dyn Store, name: &str, cluster: &Cluster) -> Result<Option<Cluster>> {
    let stored = Stored::read(store, &cluster.identity.id)?;
    match stored.decode()? {
        Some(desired) if cluster.generation < desired.head.generation => Ok(Some(desired.applied_to(cluster.clone()))),
        _ => stored.replace(store, name, cluster).map(|()| None),
    }
}

impl Stored {
    fn read(store: &dyn Store, id: &str) -> Result<Stored> {
        let prefix = prefix_of(id) + "cluster/";
        let entries = records::read(store, &prefix)?;
        Ok(Stored { prefix, entries })
    }

    fn under(&self, folder: &str) -> impl Iterator<Item = &Entry> {
        let prefix = format!("{}{folder}", self.prefix);
        self.entries.iter().filter(move |entry| entry.key.starts_with(&prefix))
    }

    fn decode(&self) -> Result<Option<Desired>> {
        let Some(head) = self.under("head").next() else {
            return Ok(None);
        };
        Ok(Some(Desired {
            head: records::parse(head)?,
            instances: self.under("instances/").map(records::parse).collect::<Result<_>>()?,
            endpoints: self.under("endpoints/").map(records::parse).collect::<Result<_>>()?,
        }))
    }

    /// Writes the records that differ from the cluster's, unless the cluster's own record has changed since the read.
    fn replace(&self, store: &dyn Store, name: &str, cluster: &Cluster) -> Result<()> {
        let mut wanted = self.encode(name, cluster)?;
        let mut transaction = Transaction::default();
        for entry in &self.entries {
            match wanted.get(&entry.key) {
                Some(value) if *value == entry.value => drop(wanted.remove(&entry.key)),
                Some(_) => {}
                None => transaction.delete.push(entry.key.clone()),
            }
        }
        if wanted.is_empty() && transaction.delete.is_empty() {
            return Ok(());
        }
        let revision = self.under("head").next().map_or(0, |head| head.revision);
        transaction.expect.push((format!("{}head", self.prefix), revision));
        transaction.put.extend(wanted);
        records::commit(store, &transaction).map(drop)
    }

    fn encode(&self, name: &str, cluster: &Cluster) -> Result<BTreeMap<String, String>> {
        let prefix = &self.prefix;
        let head = Head {
            generation: cluster.generation,
            name: name.to_owned(),
            has_deletion_protection: cluster.has_deletion_protection,
            identity: cluster.identity.clone(),
            engine: cluster.engine,
            major: cluster.major,
            writers: cluster.writers,
            is_stopped: cluster.is_stopped,
            scaling: cluster.scaling,
            port: cluster.port,
            reader_port: cluster.reader_port,
            allow: cluster.allow.clone(),
            exposure: cluster.exposure.clone(),
            additional: cluster.further.clone(),
            storage: cluster.storage.clone(),
            successors: cluster.successors.clone(),
        };
        let mut records = BTreeMap::from([(format!("{prefix}head"), serde_json::to_string(&head)?)]);
        for instance in cluster.instances.iter().filter(|instance| !instance.retired) {
            records.insert(
                format!("{prefix}instances/{}", instance.identity.id),
                serde_json::to_string(instance)?,
            );
        }
        for endpoint in &cluster.endpoints {
            records.insert(
                format!("{prefix}endpoints/{}", endpoint.identity.id),
                serde_json::to_string(endpoint)?,
            );
        }
        Ok(records)
    }
}

impl Desired {
    /// The cluster with this state. The roles and ports that the agent has chosen meanwhile stay, and so does the writer.
    fn applied_to(self, mut cluster: Cluster) -> Cluster {
        let is_removed =
            |reader: &&InstanceEntry| self.instances.iter().all(|one| one.identity.id != reader.identity.id);
        let removed = Vec::from_iter(cluster.readers().filter(is_removed).map(|reader| reader.name.clone()));
        removed.iter().for_each(|name| cluster.forget_instance(name));
        for wanted in self.instances {
            match cluster
                .instances
                .iter_mut()
                .find(|one| one.identity.id == wanted.identity.id)
            {
                Some(known) => {
                    (known.identity, known.tier, known.is_draining) =
                        (wanted.identity, wanted.tier, wanted.is_draining);
                    known.identifier = wanted.identifier;
                }
                None => cluster.instances.push(InstanceEntry { reader: true, ..wanted }),
            }
        }
        Cluster {
            generation: self.head.generation,
            has_deletion_protection: self.head.has_deletion_protection,
            identity: self.head.identity,
            major: self.head.major,
            is_stopped: self.head.is_stopped,
            scaling: self.head.scaling,
            writers: self.head.writers,
            further: self.head.additional,
            reader_port: cluster.reader_port.or(self.head.reader_port),
            endpoints: self.endpoints,
            allow: self.head.allow,
            exposure: self.head.exposure,
            ..cluster
        }
    }
}
