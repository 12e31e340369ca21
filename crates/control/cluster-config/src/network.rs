//! Remote access: what `up --listen`, `--advertise`, `--allow` and `--require-tls` have set for all clusters of a directory.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use anyhow::{Context, Result};
use ipnet::IpNet;
use proxy::{Access, ListenError};
use serde::{Deserialize, Serialize};

/// In the first cluster's directory. It describes this host, so backups leave it out.
pub const FILE: &str = "config/network.json";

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
}

impl Default for Network {
    fn default() -> Network {
        Network {
            listen: Vec::new(),
            advertise: Vec::new(),
            allow: Vec::new(),
            require_tls: true,
        }
    }
}

impl Network {
    /// A directory without the file has the default: loopback only.
    pub fn load(directory: &Path) -> Result<Network> {
        let path = directory.join(FILE);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Network::default()),
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        serde_json::from_slice(&text).with_context(|| format!("{} cannot be understood", path.display()))
    }

    /// Whether other machines can reach the endpoints.
    pub fn is_remote(&self) -> bool {
        self.listen.iter().any(|address| !address.is_loopback())
    }

    /// Whether there can be clients that must use TLS.
    pub fn enforces_tls(&self) -> bool {
        self.is_remote() && self.require_tls
    }

    /// The part that the proxy enforces.
    pub fn access(&self) -> Access {
        Access {
            listen: self.listen.clone(),
            allow: self.allow.clone(),
            allows_plaintext: !self.require_tls,
        }
    }

    /// Fails unless an endpoint could listen on this port. Port 0 checks the addresses alone.
    pub fn check_port(&self, port: u16) -> Result<(), ListenError> {
        self.access().bind((Ipv4Addr::LOCALHOST, port).into()).map(drop)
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
        Ok(names)
    }

    /// The host part of an endpoint's URL.
    pub fn url_host(&self) -> Result<String> {
        Ok(match self.names()?.into_iter().next() {
            Some(name) if name.parse::<Ipv6Addr>().is_ok() => format!("[{name}]"),
            Some(name) => name,
            None => Ipv4Addr::LOCALHOST.to_string(),
        })
    }

    /// One line for `up` and `status`; `None` if nothing is configured.
    pub fn summary(&self) -> Option<String> {
        if !self.is_remote() {
            let text = "remote access:    off; the allowed networks take effect with `borealis up --listen ADDRESS`";
            return (!self.allow.is_empty()).then(|| text.to_owned());
        }
        let tls = if self.require_tls { "required" } else { "optional" };
        let allowed = match self.allow.is_empty() {
            true => "nobody (see `borealis up --allow CIDR`)".to_owned(),
            false => joined(&self.allow),
        };
        Some(format!(
            "remote access:    listening on {}; TLS {tls}; allowed: {allowed}",
            joined(&self.listen)
        ))
    }
}

fn joined(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
