//! The hosts that share their clusters: inviting, joining, listing, draining and removing them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The environment variable that may hold a join token.
pub const TOKEN_VARIABLE: &str = "BOREALIS_JOIN_TOKEN";

operations! {
    /// An operation on the set of hosts.
    MembershipRequest {
        Change InviteHost -> Invitation;
        Change RevokeTokens -> TokensRevoked;
        Change RotateAuthority -> AuthorityRotated;
        Query ListHosts -> Vec<ListedHost>;
        Change DrainHost -> HostDrain;
        Change KeepHost -> ChangedHost;
        Change RemoveHost -> ChangedHost;
        Change SetHostAddresses -> BTreeMap<String, String>;
    }
}

/// A kind of work that a host takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostRole {
    /// It runs storage nodes.
    Storage,
    /// It runs writers and readers.
    Compute,
    /// It accepts clients.
    Endpoint,
}

impl HostRole {
    /// Every role. A host has them all by default.
    pub const ALL: [HostRole; 3] = [HostRole::Storage, HostRole::Compute, HostRole::Endpoint];
}

/// Creates a token with which another host can join. The first invitation also opens this host's gateway.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InviteHost {
    /// How long the token is valid. Without a value it never expires.
    pub valid_seconds: Option<u64>,
    /// Any number of hosts can join with the token.
    pub is_reusable: bool,
}

/// The result of [`InviteHost`]. It holds a secret, so it is not `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Invitation {
    /// The address and port of this host's gateway.
    pub address: String,
    /// The token.
    pub token: String,
    /// The command to run on the new host, without that host's own options.
    pub command: String,
    /// How long the token is valid; null if it never expires.
    pub valid_seconds: Option<u64>,
    /// Whether more than one host can join with it.
    pub reusable: bool,
}

/// Invalidates all join tokens. Hosts that have joined stay members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RevokeTokens;

/// The result of [`RevokeTokens`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TokensRevoked {
    /// The number of tokens that were deleted.
    pub count: usize,
}

/// How a new directory joins existing hosts. It holds a secret, so it is not `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct JoinOptions {
    /// The gateway of a member, with an optional port.
    pub address: String,
    /// The token of an [`Invitation`]. A directory that has joined already needs none.
    pub token: Option<String>,
    /// The kinds of work that this host takes.
    pub roles: BTreeSet<HostRole>,
    /// The absolute path of a directory on each disk for storage nodes.
    pub disks: Vec<PathBuf>,
}

/// Lists the hosts. A directory that has never invited another host lists only itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListHosts;

/// A host.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct ListedHost {
    /// Its name.
    pub name: String,
    /// Its zone.
    pub zone: String,
    /// The address and port of its gateway.
    pub address: String,
    /// The kinds of work that it takes.
    pub roles: BTreeSet<HostRole>,
    /// Whether its agent answers.
    pub reachable: bool,
    /// The hosts that its agent cannot reach.
    #[serde(default)]
    pub cannot_reach: BTreeSet<String>,
    /// Why its directory cannot be written.
    #[serde(default)]
    pub disk_error: Option<String>,
    /// It has failed recently, and gets a writer only if no other host can.
    #[serde(default)]
    pub avoided: bool,
    /// Whether it is being drained, or has been.
    pub draining: bool,
    /// Whether the request was made on this host.
    pub local: bool,
    /// Its storage nodes.
    pub storage: Vec<String>,
    /// Its instances. Those of a cluster other than `main` are written `CLUSTER/NAME`.
    pub instances: Vec<String>,
}

impl ListedHost {
    /// Whether commands reach it.
    pub fn answers(&self) -> bool {
        self.reachable || self.local
    }
}

/// Moves all segments and instances away from a host. The work continues if the caller ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DrainHost {
    /// The host.
    pub name: String,
    /// Waits until the host is empty.
    pub waits: bool,
}

/// The result of [`DrainHost`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostDrain {
    /// The host.
    pub name: String,
    /// How far its draining is.
    pub state: DrainState,
}

/// How far the draining of a host is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrainState {
    /// It continues in the background.
    InProgress,
    /// The host has no segments and no instances.
    Completed,
    /// Another request has kept or removed the host.
    Cancelled,
}

/// Cancels the draining of a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeepHost {
    /// The host.
    pub name: String,
}

/// Excludes a host permanently. The segments that it still has are rebuilt on other hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveHost {
    /// The host.
    pub name: String,
}

/// Tells this stopped host the new addresses of some hosts. The result has the addresses of all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetHostAddresses {
    /// Each host's name, and its IP address or DNS name.
    pub addresses: Vec<(String, String)>,
}

/// The host that an operation has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedHost {
    /// Its name.
    pub name: String,
    /// The number of segments that are still assigned to it.
    pub segments: usize,
}

/// Replaces the hosts' certificate authority and all their certificates, or waits for a rotation that is in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateAuthority;

/// The result of [`RotateAuthority`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuthorityRotated {
    /// The SHA-256 hash of the new authority's certificate.
    pub fingerprint: String,
    /// The hosts, all of which now trust only this authority.
    pub hosts: Vec<String>,
}
