//! Chooses the API's port, and listens on it.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::admission;
use cluster_config::api::{Address, ApiConfig, USUAL_PORT};
use cluster_config::setup::configuration::HostSettings;
use cluster_config::setup::ports;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::{Network, bracketed};
use daemon_clients::wait::Wait;

/// How long the threads of a killed predecessor may keep its port.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The listening sockets.
pub(crate) struct Sockets {
    pub(crate) listeners: Vec<TcpListener>,
    /// Who may connect.
    pub(crate) network: Network,
    pub(crate) address: Address,
}

impl Sockets {
    pub(crate) fn bind(home: &Layout) -> Result<Sockets> {
        let config = ApiConfig::load(home)?;
        let network = if config.remote {
            home.network()?
        } else {
            Network::default()
        };
        let port = config.port.map_or_else(|| choose_port(home), Ok)?;
        let bound = admission::access(&network).bind((Ipv4Addr::LOCALHOST, port).into());
        let listeners = bound.context("the API cannot listen; `borealis config set api-port` names another port")?;
        let url = format!("https://{}:{port}", bracketed(&network.address()?));
        let address = Address {
            pid: std::process::id(),
            port,
            url,
        };
        Ok(Sockets {
            listeners,
            network,
            address,
        })
    }
}

/// Prefers the previous port, so that clients keep working after a restart, and then the usual one.
fn choose_port(home: &Layout) -> Result<u16> {
    let cluster = Cluster::load(home)?;
    let is_permitted = |port: &u16| {
        cluster
            .ports
            .is_none_or(|range| (range.first..=range.last).contains(port))
    };
    let previous = Address::load(home)?.map(|address| address.port);
    let wait = Wait::up_to(RELEASE_TIMEOUT);
    while previous.is_some_and(ports::is_taken) && wait.pause() {}
    let mut preferred = previous.into_iter().chain([USUAL_PORT]).filter(is_permitted);
    let free = preferred.find(|port| ports::require_free(&cluster, *port).is_ok());
    free.map_or_else(|| ports::next(&cluster), Ok)
}
