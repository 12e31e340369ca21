//! Connects an instance process to the directory's files for its part in a global database.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use cluster_records::hosts::{self, FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::links::to_io;
use cluster_records::{crash_points, global};
use compute::config::Site;
use host_link::{HostLink, Role};

#[derive(Debug)]
struct Directory(Layout);

pub(crate) fn of(layout: &Layout) -> Arc<dyn Site> {
    Arc::new(Directory(layout.clone()))
}

impl Site for Directory {
    fn is_member(&self) -> bool {
        global::file(&self.0).exists()
    }

    fn host(&self) -> io::Result<String> {
        let hosts = Hosts::load(&self.0).map_err(to_io)?;
        Ok(hosts.map_or_else(|| FIRST_HOST.to_owned(), |hosts| hosts.own))
    }

    fn storage_hosts(&self) -> io::Result<BTreeMap<String, String>> {
        let nodes = Cluster::load(&self.0.home()).map_err(to_io)?.storage.into_iter();
        Ok(nodes
            .map(|node| (node.name, hosts::name_of(&node.host).to_owned()))
            .collect())
    }

    fn link(&self) -> HostLink {
        self.0.host_link(Role::Instance)
    }

    fn crash_point(&self, name: &str) {
        crash_points::crash_point(name);
    }
}
