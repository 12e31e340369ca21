//! A cluster's membership in a global database.
//!
//! The record in the metadata store decides. The agent renders it into `global.json` in the cluster's folder, which may be behind.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::Result;
use global_state::Record;
use global_state::protocol::SOCKET_EXTENSION;
use ipnet::IpNet;
use metadata_store::{MAIN_CLUSTER, Store, global_record_key};

use crate::layout::{Cluster, Layout, write_atomically};
use crate::regions::Regions;
use crate::{files, records};

/// The prefix of the records' keys in the metadata store. The cluster's key follows.
pub const PREFIX: &str = "regions/clusters/";

/// The key of a cluster's record.
pub fn key(layout: &Layout) -> String {
    global_record_key(layout.key().as_deref().unwrap_or(MAIN_CLUSTER))
}

/// The record in the store, or `None` for a standalone cluster.
pub fn read(store: &dyn Store, layout: &Layout) -> Result<Option<Record>> {
    Ok(records::get(store, &key(layout))?.map(|(record, _)| record))
}

/// Creates, changes or deletes the record in the store. `change` runs again after a concurrent change.
pub fn update<R>(
    store: &dyn Store,
    layout: &Layout,
    change: impl FnMut(&mut Option<Record>) -> Result<R>,
) -> Result<R> {
    records::update(store, &key(layout), change)
}

/// The file into which the agent renders the record.
pub fn file(layout: &Layout) -> PathBuf {
    layout.directory().join("global.json")
}

/// The record in this host's file, or `None` for a standalone cluster.
pub fn load(layout: &Layout) -> Result<Option<Record>> {
    files::load_json(&file(layout))
}

/// Replaces or removes the file, unless it is current.
pub fn render(layout: &Layout, record: Option<&Record>) -> Result<()> {
    match record {
        None => files::remove_file(&file(layout)),
        Some(_) if load(layout).is_ok_and(|rendered| rendered.as_ref() == record) => Ok(()),
        Some(record) => write_atomically(&file(layout), &serde_json::to_vec_pretty(record)?),
    }
}

/// The socket on which an instance serves [`global_state::protocol`] while it holds the cluster's epoch.
pub fn socket(layout: &Layout, instance: &str) -> PathBuf {
    layout.status_socket(instance).with_extension(SOCKET_EXTENSION)
}

/// The primary region, if this host's file says that the cluster is a secondary.
pub fn other_primary(layout: &Layout) -> Result<Option<String>> {
    let secondary = load(layout)?.filter(|record| !record.is_primary() && !record.is_removed());
    Ok(secondary.map(|record| record.shared.primary().to_owned()))
}

/// Refuses what only the primary or a standalone cluster can do.
pub fn refuse_secondary(layout: &Layout) -> Result<()> {
    if let Some(primary) = other_primary(layout)? {
        control_api::fail!(InvalidState, "{} is a secondary of a global database", layout.name();
            "run the command in the primary region, {primary}");
    }
    Ok(())
}

/// The networks whose clients the other members admit, and forward to this cluster while it is the primary.
pub fn forwarded_networks(layout: &Layout) -> Result<BTreeSet<IpNet>> {
    let (Some(record), Some(regions)) = (load(layout)?, Regions::load(layout)?) else {
        return Ok(BTreeSet::new());
    };
    let members = record
        .shared
        .active_members()
        .filter_map(|member| regions.peers.get(&member.region));
    Ok(members
        .filter_map(|peer| peer.networks.get(&record.shared.id))
        .flatten()
        .copied()
        .collect())
}

/// The keys of the clusters whose global database includes a region.
pub fn shared_with(home: &Layout, region: &str) -> Result<BTreeSet<Option<String>>> {
    let is_shared = |record: Record| !record.is_removed() && record.shared.has_region(region);
    let mut keys = BTreeSet::from_iter(load(home)?.is_some_and(is_shared).then_some(None));
    for layout in home.cluster_folders()?.into_iter().map(Layout::new) {
        if load(&layout)?.is_some_and(is_shared) && layout.cluster_file().exists() {
            keys.extend(Cluster::load(&layout)?.further.map(|additional| Some(additional.key)));
        }
    }
    Ok(keys)
}
