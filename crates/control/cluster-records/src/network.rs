//! Remote access: what `up --listen`, `--advertise`, `--allow` and `--require-tls` have set for all clusters of a directory.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use anyhow::{Context, Result};
use control_api::error;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// In the first cluster's directory. It describes this host, so backups leave it out.
pub const FILE: &str = "config/network.json";
/// Replaces [`FILE`] when the directory is next started. `config set` writes it.
pub const PENDING_FILE: &str = "config/network-pending.json";
/// The networks in a cluster's own allow list.
pub const ALLOWED_NETWORKS_MAX: usize = 300;

/// The content of [`FILE`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// The addresses on which every endpoint listens, in addition to 127.0.0.1.
    pub listen: Vec<IpAddr>,
    /// The host names and addresses that clients use. The first one appears in URLs.
    pub advertise: Vec<String>,
    /// The networks whose clients may log in.
    pub allow: Vec<IpNet>,
    /// Whether clients beyond loopback must use TLS.
    pub require_tls: bool,
    /// The one name under which clients reach the endpoints of all hosts, such as that of a load balancer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_name: Option<String>,
    /// This host's addresses for the endpoints' aliases, in the order of their numbers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoint_addresses: Vec<IpAddr>,
    /// The network from which this host gives each endpoint an address of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_range: Option<IpNet>,
    /// The DNS domain of the host names of those addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_domain: Option<String>,
    /// The availability zone of this host, if one was named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The port of this host's gateway, if one was named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway_port: Option<u16>,
}

/// A cluster's own allow list. The default leaves the directory's list in effect.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AllowList {
    /// The networks whose clients may log in.
    pub networks: Vec<IpNet>,
    /// Whether they replace the directory's list instead of extending it.
    pub is_exclusive: bool,
}

/// The number of an address at which an endpoint answers on the cluster endpoint's port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Alias(u8);

impl AllowList {
    /// Whether it changes nothing.
    pub fn is_default(&self) -> bool {
        *self == AllowList::default()
    }

    /// The directory's settings as they hold for the cluster.
    pub fn applied_to(&self, network: &Network) -> Network {
        let inherited = network.allow.iter().filter(|_| !self.is_exclusive);
        Network {
            allow: inherited.chain(&self.networks).copied().collect(),
            ..network.clone()
        }
    }
}

impl Alias {
    /// The reader endpoint's. The others are for custom endpoints.
    pub const READER: Alias = Alias(1);
    /// How many there are.
    pub const COUNT: u8 = 33;

    /// All of them, in order.
    pub fn all() -> impl Iterator<Item = Alias> {
        (1..=Alias::COUNT).map(Alias)
    }

    /// Its address for local clients, which Linux provides without any configuration.
    pub fn loopback(self) -> IpAddr {
        [127, 0, 2, self.0].into()
    }
}

impl Default for Network {
    fn default() -> Network {
        Network {
            listen: Vec::new(),
            advertise: Vec::new(),
            allow: Vec::new(),
            require_tls: true,
            endpoint_name: None,
            endpoint_addresses: Vec::new(),
            endpoint_range: None,
            endpoint_domain: None,
            zone: None,
            gateway_port: None,
        }
    }
}

impl Network {
    /// A directory without the file has the default: loopback only.
    pub fn load(directory: &Path) -> Result<Network> {
        Ok(read(&directory.join(FILE))?.unwrap_or_default())
    }

    /// The pending settings if there are any, or else those in effect.
    pub fn load_for_next_start(directory: &Path) -> Result<Network> {
        read(&directory.join(PENDING_FILE))?.map_or_else(|| Network::load(directory), Ok)
    }

    /// Whether other machines can reach the endpoints.
    pub fn is_remote(&self) -> bool {
        self.listen.iter().any(|address| !address.is_loopback())
    }

    /// Whether there can be clients that must use TLS.
    pub fn enforces_tls(&self) -> bool {
        self.is_remote() && self.require_tls
    }

    /// Whether every client can reach the addresses that belong to one endpoint each. Otherwise remote clients tell clusters apart by
    /// their ports.
    pub fn has_own_addresses(&self) -> bool {
        match self.is_remote() {
            true => self.endpoint_range.is_some(),
            // The clients of an advertised name come through a tunnel.
            false => self.advertise.is_empty() && self.endpoint_name.is_none(),
        }
    }

    /// The range of those addresses, if there are remote clients.
    pub fn range(&self) -> Option<IpNet> {
        self.endpoint_range.filter(|_| self.is_remote())
    }

    /// The domain of their host names, if every client can use them.
    pub fn domain(&self) -> Option<&str> {
        self.endpoint_domain.as_deref().filter(|_| self.has_own_addresses())
    }

    /// The address of an alias for remote clients, if one is set.
    pub fn alias_address(&self, alias: Alias) -> Option<IpAddr> {
        let address = self.endpoint_addresses.get(usize::from(alias.0).checked_sub(1)?);
        address.copied().filter(|_| self.is_remote())
    }

    /// The names under which clients reach the endpoints, the preferred one first.
    pub fn names(&self) -> Result<Vec<String>> {
        let specific = self.listen.iter().filter(|address| !address.is_unspecified());
        let (loopback, remote): (Vec<IpAddr>, _) = specific.partition(|address| address.is_loopback());
        let mut names = self.advertise.clone();
        names.extend(remote.iter().map(IpAddr::to_string));
        if names.is_empty() && self.is_remote() {
            let name = std::fs::read_to_string("/proc/sys/kernel/hostname").context("read this host's name")?;
            names.push(name.trim().to_owned());
        }
        names.extend(loopback.iter().map(IpAddr::to_string));
        let aliases = Alias::all().filter_map(|alias| self.alias_address(alias));
        names.extend(aliases.map(|address| address.to_string()));
        Ok(names)
    }

    /// The host part of an endpoint's URL.
    pub fn url_host(&self) -> Result<String> {
        Ok(bracketed(
            &self.endpoint_name.clone().map_or_else(|| self.address(), Ok)?,
        ))
    }

    /// The preferred name of this host.
    pub fn address(&self) -> Result<String> {
        let first = self.names()?.into_iter().next();
        Ok(first.unwrap_or_else(|| Ipv4Addr::LOCALHOST.to_string()))
    }

    /// The settings as results show them.
    pub fn describe(&self) -> control_api::status::Network {
        control_api::status::Network {
            listen: self.listen.clone(),
            advertise: self.advertise.clone(),
            allow: self.allow.iter().map(IpNet::to_string).collect(),
            require_tls: self.require_tls,
        }
    }
}

/// A host name or address as it is written before a port.
pub fn bracketed(name: &str) -> String {
    match name.parse::<Ipv6Addr>() {
        Ok(_) => format!("[{name}]"),
        Err(_) => name.to_owned(),
    }
}

fn read(path: &Path) -> Result<Option<Network>> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    let invalid = || error!(InvalidConfiguration, "{} cannot be understood", path.display());
    serde_json::from_slice(&text).map(Some).with_context(invalid)
}
