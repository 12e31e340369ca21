//! Keeps the servers' access rules open to the clients that other regions forward.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use cluster_config::{engines, shared_files};
use cluster_records::global;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use control_api::membership::HostRole;
use ipnet::IpNet;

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
