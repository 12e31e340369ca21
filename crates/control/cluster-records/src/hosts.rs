//! The hosts that share their storage nodes, their clusters and one metadata store.
//!
//! The store has one record for each host. The agent renders them into `DIR/hosts.json`, so that daemons find each other without
//! the store. A directory that has neither invited nor joined another host has no such file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Result;
use control_api::membership::HostRole;
use metadata_store::{Entry, Store};
use serde::{Deserialize, Serialize};

use crate::layout::{Layout, write_atomically};
use crate::network::bracketed;
use crate::software::Software;
use crate::{files, records};

/// The port on which a host's gateway listens by default.
pub const DEFAULT_PORT: u16 = 5480;
/// The zone of a host that has named none.
pub const DEFAULT_ZONE: &str = "a";
/// The host that has invited the first other one. A storage node or an instance that names no host runs there.
pub const FIRST_HOST: &str = "host-1";
/// The prefix of the hosts' keys in the metadata store. The host's name follows.
pub const MEMBERS: &str = "hosts/members/";
/// The prefix of a key for each host that has ever joined, so that no name is used twice. The value identifies its attempt.
pub const ADMISSIONS: &str = "hosts/admissions/";
/// The prefix of the invitations' keys.
pub const TOKENS: &str = "hosts/tokens/";

/// One host's record. Unknown fields are ignored, because adjacent releases run side by side during an upgrade.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Host {
    /// `a`, `b` or `c`.
    pub zone: String,
    /// The name or address under which other hosts reach it, without a port or brackets.
    pub address: String,
    /// The port of its gateway.
    pub port: u16,
    /// The kinds of daemons that it runs.
    pub roles: BTreeSet<HostRole>,
    /// Its segments and instances are being moved to other hosts, and it gets no new ones.
    #[serde(default)]
    pub is_draining: bool,
    /// All names under which clients reach its endpoints.
    #[serde(default)]
    pub names: Vec<String>,
    /// The versions of its engines and collation libraries.
    #[serde(default)]
    pub software: Software,
}

/// The content of `DIR/hosts.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hosts {
    /// The name of this host.
    pub own: String,
    /// All hosts by name, such as `host-2`. A name is never used again.
    pub members: BTreeMap<String, Host>,
}

/// The name of the host of a storage node or an instance, from the `host` field of its entry.
pub fn name_of(host: &Option<String>) -> &str {
    host.as_deref().unwrap_or(FIRST_HOST)
}

/// Whether a storage node or an instance with this `host` field runs here.
pub fn is_local(hosts: Option<&Hosts>, host: &Option<String>) -> bool {
    hosts.is_none_or(|hosts| hosts.own == name_of(host))
}

/// The host of a storage node or an instance, if there are several.
pub fn host_of(hosts: Option<&Hosts>, host: &Option<String>) -> Option<String> {
    hosts.map(|_| name_of(host).to_owned())
}

/// Where a daemon is reached from here: on its own port, or through its host's gateway.
pub fn address_of(hosts: Option<&Hosts>, host: &Option<String>, port: u16) -> String {
    match hosts.filter(|_| !is_local(hosts, host)) {
        None => format!("127.0.0.1:{port}"),
        Some(hosts) => hosts
            .members
            .get(name_of(host))
            .map(Host::gateway_address)
            .unwrap_or_default(),
    }
}

/// The hosts according to the metadata store.
pub fn read_members(store: &dyn Store) -> Result<BTreeMap<String, Host>> {
    decode_members(&records::read(store, MEMBERS)?)
}

/// The hosts in the entries under [`MEMBERS`], by their names.
pub fn decode_members(entries: &[Entry]) -> Result<BTreeMap<String, Host>> {
    entries
        .iter()
        .map(|entry| Ok((entry.key[MEMBERS.len()..].to_owned(), records::parse(entry)?)))
        .collect()
}

/// The local socket through which the gateway connects to a service of another host, such as `agent` or `control`.
pub fn remote_socket(layout: &Layout, host: &str, service: &str) -> PathBuf {
    layout.directory().join("run").join(format!("{host}.{service}"))
}

impl Host {
    /// The address and port of its gateway.
    pub fn gateway_address(&self) -> String {
        format!("{}:{}", bracketed(&self.address), self.port)
    }

    /// Whether it runs a proxy for each cluster.
    pub fn runs_proxies(&self) -> bool {
        self.roles.contains(&HostRole::Endpoint) || self.roles.contains(&HostRole::Compute)
    }
}

impl Hosts {
    /// `None` on a single host.
    pub fn load(layout: &Layout) -> Result<Option<Hosts>> {
        files::load_json(&layout.hosts_file())
    }

    /// Replaces the file.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        write_atomically(&layout.hosts_file(), &serde_json::to_vec_pretty(self)?)
    }

    /// Whether this host has the role. A host that was removed has none.
    pub fn has_role(&self, role: HostRole) -> bool {
        self.members.get(&self.own).is_some_and(|own| own.roles.contains(&role))
    }

    /// Whether this host runs the clusters' proxies.
    pub fn runs_proxies(&self) -> bool {
        self.has_role(HostRole::Endpoint) || self.has_role(HostRole::Compute)
    }

    /// All hosts but this one.
    pub fn others(&self) -> impl Iterator<Item = (&String, &Host)> {
        self.members.iter().filter(|(name, _)| **name != self.own)
    }
}

/// Whether this host serves the endpoints.
pub fn has_endpoints(layout: &Layout) -> Result<bool> {
    Ok(
        Hosts::load(layout)?
            .is_none_or(|hosts| hosts.has_role(HostRole::Endpoint) || hosts.has_role(HostRole::Compute)),
    )
}
