//! Renders the regions and the global databases of the metadata store into this host's files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::hosts::Hosts;
use cluster_config::layout::Layout;
use cluster_config::regions::Regions;
use cluster_config::{engines, global, records, shared_files};
use control_api::membership::HostRole;
use global_state::Record;
use ipnet::IpNet;
use metadata_store::{Connection, Store};

const PREFIX: &str = "regions/";
/// The longest wait for a change. A cluster's folder can reach this host after its record.
const INTERVAL: Duration = Duration::from_secs(1);

/// The forwarded networks that each cluster's access rules have, by the cluster's ID.
#[derive(Default)]
pub struct AccessRules(BTreeMap<String, BTreeSet<IpNet>>);

impl AccessRules {
    /// Lets the clients of the other members log in. Returns whether the servers have to read their rules again.
    pub fn update(&mut self, home: &Layout, hosts: &Hosts) -> Result<bool> {
        let (mut next, mut is_changed) = (BTreeMap::new(), false);
        for (layout, cluster) in home.clusters()? {
            let networks = global::forwarded_networks(&layout)?;
            let is_current = self
                .0
                .get(&cluster.identity.id)
                .map_or(networks.is_empty(), |known| *known == networks);
            if !is_current && hosts.has_role(HostRole::Compute) {
                // Another host may have made the same change.
                if !shared_files::synchronize(&layout, &cluster)? {
                    continue;
                }
                engines::of(cluster.engine)
                    .prepare_remote_access(&layout, &cluster.allow.applied_to(&home.network()?))?;
                shared_files::synchronize(&layout, &cluster)?;
                is_changed = true;
            }
            next.insert(cluster.identity.id, networks);
        }
        self.0 = next;
        Ok(is_changed)
    }
}

/// Renders the store's present state, and returns when that may have changed.
pub fn follow_store(home: &Layout) -> Result<()> {
    let store = Connection::without_file(&home.control_socket());
    let revision = render(home, &store)?;
    store.wait(PREFIX, revision, INTERVAL).map_err(records::explain)?;
    Ok(())
}

/// Writes `regions.json` and each `global.json`, and returns a revision that they include.
pub(super) fn render(home: &Layout, store: &dyn Store) -> Result<u64> {
    // Without the lock, a slower caller could replace the files with an earlier state.
    let lock = File::create(home.directory().join("run/regions.lock")).context("open the lock of regions.json")?;
    lock.lock()?;
    let stored = store.read(global::PREFIX).map_err(records::explain)?;
    let Some(regions) = Regions::read(store)? else {
        return Ok(stored.revision);
    };
    if !Regions::load(home).is_ok_and(|rendered| rendered.as_ref() == Some(&regions)) {
        regions.store(home)?;
    }
    for (layout, _) in home.clusters()? {
        let record = stored
            .get(&global::key(&layout))
            .map(records::parse::<Record>)
            .transpose()?;
        global::render(&layout, record.as_ref())?;
    }
    Ok(stored.revision)
}
