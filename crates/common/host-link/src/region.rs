//! Another region, and the names of its hosts.

use std::collections::{BTreeMap, BTreeSet};

/// The host name or address, and the port, of each member's gateway.
pub type Members = BTreeMap<String, (String, u16)>;

/// What this host knows about a peer region.
#[derive(Clone, Debug)]
pub struct PeerRegion {
    /// The name by which that region knows this one.
    pub own_region: String,
    /// The ID that its hosts share.
    pub cluster: String,
    /// The certificates of its authorities, in PEM format.
    pub trusted: String,
    /// Its hosts, by their names within it.
    pub hosts: Members,
    /// The keys of the local clusters whose global database includes it.
    pub shared_clusters: BTreeSet<Option<String>>,
}

/// The name of a host of another region, such as `eu/host-1`.
pub fn foreign_host(region: &str, host: &str) -> String {
    format!("{region}/{host}")
}

/// Splits the name of a host into its region, unless that is this one, and its name within the region.
pub fn split_host(name: &str) -> (Option<&str>, &str) {
    name.split_once('/')
        .map_or((None, name), |(region, host)| (Some(region), host))
}
