//! The routing table, which follows from the list of hosts and the clusters' files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::global;
use cluster_records::hosts::{self, Hosts, remote_socket};
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::links::{direct_socket, region_socket};
use compute_postgresql::config::ENDPOINT_SOCKET;
use daemon_clients::host_queries::Topic;
use global_state::protocol::SOCKET_EXTENSION;
use host_link::Service;
use serde::{Deserialize, Serialize};

/// The name of a Unix socket that is the same on all hosts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    /// The cluster's key. It is `None` for the first cluster and for the sockets of the host.
    pub(crate) cluster: Option<String>,
    /// Such as `agent` or `instance-2.feed`.
    pub(crate) socket: String,
}

#[derive(Default)]
pub(crate) struct Routes {
    /// The other members.
    pub(crate) hosts: BTreeSet<String>,
    /// The sockets to which connections are passed.
    pub(crate) direct: BTreeMap<Service, PathBuf>,
    /// The sockets to which the connections of other regions are relayed.
    pub(crate) foreign: BTreeMap<Service, PathBuf>,
    /// The sockets of local daemons that other hosts may reach.
    pub(crate) local: BTreeMap<Target, PathBuf>,
    /// The sockets on which the gateway listens, each with the host and the socket that it leads to.
    pub(crate) remote: BTreeMap<PathBuf, (String, Target)>,
}

impl Routes {
    fn new(hosts: &Hosts, clusters: &[(Layout, Cluster)]) -> Routes {
        let mut routes = Routes {
            hosts: hosts.others().map(|(name, _)| name.clone()).collect(),
            ..Routes::default()
        };
        for (layout, cluster) in clusters {
            if layout.is_home() {
                routes.add_hosts(hosts, layout, cluster);
            }
            // A new socket would obstruct the removal of the cluster's folder.
            if cluster.stage() != Stage::Removed {
                routes.add_cluster(hosts, layout, cluster);
            }
        }
        routes
    }

    fn add_hosts(&mut self, hosts: &Hosts, home: &Layout, first: &Cluster) {
        for node in first
            .storage
            .iter()
            .filter(|node| hosts::is_local(Some(hosts), &node.host))
        {
            let service = Service::Storage {
                node: node.name.clone(),
            };
            self.direct.insert(service, direct_socket(home, &node.name));
        }
        self.foreign.insert(Service::Region, region_socket(home));
        self.add_on_every_host(hosts, home, "agent", home.agent_socket());
        self.add_on_every_host(hosts, home, "control", home.control_socket());
        for topic in Topic::ALL {
            self.add_on_every_host(hosts, home, topic.name(), topic.socket(home));
        }
        for host in hosts.members.keys() {
            self.add(
                hosts,
                host,
                home,
                "etcd",
                home.directory().join(format!("etcd/{host}:2380")),
            );
        }
    }

    fn add_cluster(&mut self, hosts: &Hosts, layout: &Layout, cluster: &Cluster) {
        self.direct
            .insert(Service::Proxy { cluster: layout.key() }, direct_socket(layout, "proxy"));
        self.add_on_every_host(hosts, layout, "endpoint", layout.directory().join(ENDPOINT_SOCKET));
        for instance in &cluster.instances {
            for kind in [
                "status",
                "feed",
                "maintenance",
                "pause",
                SOCKET_EXTENSION,
                daemon_clients::writers::SOCKET_EXTENSION,
            ] {
                let path = layout.status_socket(&instance.name).with_extension(kind);
                self.add(
                    hosts,
                    hosts::name_of(&instance.host),
                    layout,
                    &format!("{}.{kind}", instance.name),
                    path,
                );
            }
        }
        if let Some(writer) = cluster.writer() {
            self.add_global(layout, &writer.name);
            self.add(
                hosts,
                hosts::name_of(&writer.host),
                layout,
                "backup.status",
                layout.status_socket("backup"),
            );
        }
    }

    /// A damaged file does not affect the other routes.
    fn add_global(&mut self, layout: &Layout, writer: &str) {
        match global::load(layout) {
            Ok(Some(record)) => {
                let database = record.shared.id;
                self.foreign
                    .insert(Service::Global { database }, global::socket(layout, writer));
            }
            Ok(None) => {}
            Err(error) => tracing::error!("gateway.configure: {error:#}"),
        }
    }

    fn add_on_every_host(&mut self, hosts: &Hosts, layout: &Layout, socket: &str, own_path: PathBuf) {
        self.add(hosts, &hosts.own, layout, socket, own_path);
        for (host, _) in hosts.others() {
            self.add(hosts, host, layout, socket, remote_socket(layout, host, socket));
        }
    }

    fn add(&mut self, hosts: &Hosts, host: &str, layout: &Layout, socket: &str, path: PathBuf) {
        let target = Target {
            cluster: layout.key(),
            socket: socket.to_owned(),
        };
        if host == hosts.own {
            self.local.insert(target, path);
        } else if self.hosts.contains(host) {
            self.remote.insert(path, (host.to_owned(), target));
        }
    }
}

/// The hosts and the contents of the clusters' files from which the routes were last computed.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Sources {
    hosts: Option<Hosts>,
    clusters: Vec<Option<Vec<u8>>>,
}

impl Sources {
    /// Returns new routes if a file has changed.
    pub(crate) fn reload(&mut self, home: &Layout) -> Result<Option<Routes>> {
        let layouts = home
            .cluster_folders()?
            .into_iter()
            .map(Layout::new)
            .chain([home.clone()]);
        let current = Sources {
            hosts: Hosts::load(home)?,
            // `Layout::clusters` reports a file that has become unreadable.
            clusters: layouts
                .flat_map(|layout| [layout.cluster_file(), global::file(&layout)])
                .map(|file| std::fs::read(file).ok())
                .collect(),
        };
        if current == *self {
            return Ok(None);
        }
        let routes = Routes::new(
            current.hosts.as_ref().context("the list of hosts is missing")?,
            &home.clusters()?,
        );
        *self = current;
        Ok(Some(routes))
    }
}
