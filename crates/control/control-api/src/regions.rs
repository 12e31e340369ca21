//! The regions that can share global databases: inviting, joining and forgetting them, and adding their clusters.

use serde::{Deserialize, Serialize};

use crate::clusters::{ClusterOptions, CreatedCluster, RestoreSource};
use crate::engine::{EngineName, EngineVersion};
use crate::membership::Invitation;

operations! {
    /// An operation on the set of regions.
    RegionRequest {
        Change InviteRegion -> Invitation;
        Change CreateGlobalDatabase -> ListedDatabase;
        Job AttachCluster -> CreatedCluster;
        Query ListPeers -> Vec<ListedPeer>;
        Change ForgetRegion -> ForgottenRegion;
    }
}

/// Creates a token with which a new region joins. The call's cluster becomes a global database, unless it is one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InviteRegion {
    /// The name of the new region.
    pub name: String,
    /// The names that this region and the global database get if they have none.
    pub database: CreateGlobalDatabase,
    /// How long the token is valid. Without a value it never expires.
    pub valid_seconds: Option<u64>,
}

/// Makes the call's cluster the primary of a new global database, while it runs. Repeating it changes nothing.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct CreateGlobalDatabase {
    /// The name of the global database; that of the cluster by default.
    pub name: Option<String>,
    /// The name of this region, if it has none yet; the API's region by default.
    pub region: Option<String>,
}

/// A global database, as one of its regions knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedDatabase {
    /// Its permanent ID.
    pub id: String,
    /// Its name.
    pub name: String,
    /// What it runs.
    pub engine: EngineName,
    /// The engine's major version, such as `17` or `10.11`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
    /// The region that writes.
    pub primary: String,
}

/// How a new directory becomes a secondary region. It holds a secret, so it is not `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct RegionJoinOptions {
    /// A gateway of the primary region, with an optional port.
    pub address: String,
    /// The token of an [`InviteRegion`]. A directory that has joined already needs none.
    pub token: Option<String>,
    /// Waits until the seeding is complete.
    pub waits: bool,
    /// The primary's backup, which provides most of the volume instead of the link.
    pub backup: Option<RestoreSource>,
}

/// Creates an additional cluster as a secondary of a global database whose primary is in another region.
#[derive(Clone, Serialize, Deserialize)]
pub struct AttachCluster {
    /// The name, the port and the master key of the new cluster.
    #[serde(flatten)]
    pub options: ClusterOptions,
    /// The name of the global database.
    pub database: String,
    /// The cluster gets no reader.
    pub is_headless: bool,
}

/// Asks the other regions for their global databases.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListPeers;

/// Another region.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedPeer {
    /// Its name.
    pub name: String,
    /// The addresses and ports of its gateways.
    pub addresses: Vec<String>,
    /// Why it does not answer; null if it does.
    pub problem: Option<String>,
    /// The global databases in which it has a cluster.
    pub databases: Vec<ListedDatabase>,
}

/// Ends this region's peering with another one. It is refused while they share a global database.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForgetRegion {
    /// The other region.
    pub name: String,
}

/// The result of [`ForgetRegion`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForgottenRegion {
    /// Its name.
    pub name: String,
}
