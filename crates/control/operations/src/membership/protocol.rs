//! The join service: one line of JSON for the request, and one for the reply. Both hold secrets, so neither is `Debug`.

use std::collections::BTreeMap;

use cluster_records::hosts::{Host, Hosts};
use cluster_records::layout::Cluster;
use cluster_records::network::Network;
use host_link::{Certificates, PublicKeys};
use serde::{Deserialize, Serialize};

/// The disks of one host.
pub(crate) const DISKS_MAX: usize = 32;

/// What a new host sends.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    /// The secret of its token.
    pub secret: String,
    /// A random secret that stays the same when an interrupted join is repeated.
    pub attempt: Option<String>,
    /// The directory format of its release.
    pub format_version: u32,
    pub host: Host,
    pub disks: Vec<String>,
    /// The keys to certify. Without them the request is only checked.
    pub keys: Option<PublicKeys>,
}

/// What a member answers.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JoinReply {
    /// The host would be admitted, and would have to listen on these ports.
    Acceptable {
        endpoint_ports: Vec<u16>,
    },
    Admitted(Box<Admitted>),
    Refused(control_api::Error),
}

/// What a new host needs to start its agent, which gets everything else from the metadata store.
#[derive(Serialize, Deserialize)]
pub(crate) struct Admitted {
    pub hosts: Hosts,
    pub certificates: Certificates,
    pub cluster_secret: String,
    /// The member's top `cluster.json`.
    pub cluster: Cluster,
    /// The member's remote access settings.
    pub network: Network,
    /// The certificates and keys for clients' connections.
    pub client_tls: BTreeMap<String, String>,
}
