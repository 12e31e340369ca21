//! This region's clusters that belong to global databases, and what they demand of a new secondary.

use anyhow::{Context, Result};
use cluster_config::setup::configuration;
use cluster_config::{engines, passwords, shared_files};
use cluster_records::layout::{Cluster, FORMAT_VERSION, Layout};
use cluster_records::primary_settings::PrimarySettings;
use cluster_records::restrictions::Restrictions;
use cluster_records::{global, hosts, records, validation};
use compute_postgresql::config::InstanceConfig;
use control_api::regions::ListedDatabase;
use control_api::{Error, error, fail, require};
use daemon_clients::keys;
use global_state::Record;
use metadata_store::Store;

use super::protocol::{Abilities, other_release};
use crate::membership::admission::mismatch;

/// A member in this region.
pub(super) struct Database {
    pub layout: Layout,
    pub cluster: Cluster,
    pub record: Record,
}

/// The members, according to the metadata store.
pub(super) fn all(home: &Layout, store: &dyn Store) -> Result<Vec<Database>> {
    let (entries, mut databases) = (records::read(store, global::PREFIX)?, Vec::new());
    for (layout, cluster) in home.clusters()? {
        let entry = entries.iter().find(|entry| entry.key == global::key(&layout));
        let record = entry.map(records::parse::<Record>).transpose()?;
        databases.extend(record.filter(|record| !record.is_removed()).map(|record| Database {
            layout,
            cluster,
            record,
        }));
    }
    Ok(databases)
}

pub(super) fn with_id(home: &Layout, store: &dyn Store, id: &str) -> Result<Database> {
    all(home, store)?
        .into_iter()
        .find(|one| one.record.shared.id == id)
        .with_context(left)
}

/// Those whose global database also has a cluster in this other region.
pub(super) fn shared_with(home: &Layout, store: &dyn Store, region: &str) -> Result<Vec<Database>> {
    let mut databases = all(home, store)?;
    databases.retain(|one| one.record.shared.has_region(region));
    Ok(databases)
}

pub(crate) fn left() -> Error {
    error!(
        NotFound,
        "the primary's cluster is no longer part of the global database"
    )
}

impl Database {
    pub fn listed(&self) -> ListedDatabase {
        let shared = &self.record.shared;
        ListedDatabase {
            id: shared.id.clone(),
            name: shared.settings.name.clone(),
            engine: self.cluster.engine,
            engine_version: Some(self.cluster.series().version()),
            primary: shared.primary().to_owned(),
        }
    }

    /// Refuses a region that would misread the data, or store it unencrypted.
    pub fn check(&self, store: &dyn Store, abilities: &Abilities) -> Result<()> {
        anyhow::ensure!(abilities.format_version == FORMAT_VERSION, other_release());
        if let Some((_, reason)) = mismatch(
            &abilities.software,
            &hosts::read_members(store)?,
            &[self.cluster.series()],
        ) {
            fail!(Unsupported, "this host differs from those of the region {}: {reason}", self.record.region;
                "install the same versions");
        }
        require!(abilities.has_master_key || keys::master_key(&self.layout)?.is_none(), InvalidArgument,
            "the global database is encrypted, so a secondary needs a master key"; "name a key of this region with --key");
        Ok(())
    }

    /// The settings for a new secondary.
    pub fn settings(&self) -> Result<PrimarySettings> {
        let Database { layout, cluster, .. } = self;
        require!(shared_files::synchronize(layout, cluster)?, Unavailable,
            "the primary's host has not received the cluster's settings yet"; "try again");
        let writer: InstanceConfig = configuration::read(layout, &validation::writer(cluster)?.name)?;
        Ok(PrimarySettings {
            engine: cluster.engine,
            major: cluster.major,
            files: cluster_config::parameters::portable_settings(layout, engines::of(cluster.engine))?.into_backup(),
            credentials: passwords::export(layout)?,
            restrictions: Restrictions::of(layout, cluster)?,
            capacity: cluster.scaling.capacity,
            group_bytes: writer.group_bytes,
            stripe_bytes: writer.stripe_bytes,
            segments: writer.segments,
        })
    }
}
