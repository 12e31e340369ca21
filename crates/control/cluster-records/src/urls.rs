//! The URLs of a cluster's endpoints.

use anyhow::Result;
use control_api::membership::HostRole;

use crate::engine_name::EngineFacts;
use crate::hosts::{self, Hosts};
use crate::layout::{Cluster, Layout};
use crate::network::Network;

impl Layout {
    /// The URL of an endpoint, with the password unless that has yet to arrive from another host. It is meant for people, because
    /// every user of the machine can read a command line.
    pub fn url(&self, port: u16) -> Result<String> {
        match self.secret_file("password").exists() || Hosts::load(self)?.is_none() {
            true => self.url_with(Some(&self.password()?), port),
            false => self.url_with(None, port),
        }
    }

    /// The same with this password, or without one. An instance's own port listens on loopback only.
    pub fn url_with(&self, password: Option<&str>, port: u16) -> Result<String> {
        let (cluster, hosts) = (Cluster::load(self)?, Hosts::load(self)?);
        let user = &self.administrator()?;
        let mut local = cluster
            .instances
            .iter()
            .filter(|one| hosts::is_local(hosts.as_ref(), &one.host));
        if local.any(|one| one.port == port && !one.retired) {
            return cluster.engine.url(user, password, &Network::default(), &[], port);
        }
        let serving = hosts.iter().flat_map(|hosts| hosts.members.values());
        let serving = serving.filter(|host| host.roles.contains(&HostRole::Endpoint));
        let addresses = Vec::from_iter(serving.map(|host| host.address.clone()));
        cluster.engine.url(user, password, &self.network()?, &addresses, port)
    }
}
