//! What is known about a cluster before its daemons are asked for their states.

use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use control_api::global::GlobalDatabase;
use daemon_clients::daemon::{Listed, Observed};

pub(super) struct Survey {
    /// The cluster's layout, or the host's if there is no cluster.
    pub layout: Layout,
    /// The configuration that has the storage nodes.
    pub host: Cluster,
    /// `None` if `main` was removed and no other cluster is named.
    pub cluster: Option<Cluster>,
    pub observed: Observed,
    /// `None` on a single host.
    pub hosts: Option<Hosts>,
    /// `None` for a standalone cluster.
    pub global: Option<GlobalDatabase>,
}

impl Survey {
    pub fn is_local(&self, host: &Option<String>) -> bool {
        hosts::is_local(self.hosts.as_ref(), host)
    }

    pub fn daemon(&self, name: &str) -> Option<&Listed> {
        self.observed.daemons.iter().find(|daemon| daemon.name == name)
    }

    pub fn pid(&self, name: &str) -> Option<u32> {
        self.daemon(name)?.pid
    }
}
