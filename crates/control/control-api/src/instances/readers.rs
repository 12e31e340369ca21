//! Readers, and the planned failover that promotes one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::daemons::State;

/// The last promotion tier.
pub const TIER_MAX: u8 = 15;
/// The writers of one MariaDB cluster.
pub const WRITERS_MAX: usize = 4;

/// Lists the readers of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListReaders;

/// A read replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reader {
    /// Its name.
    pub name: String,
    /// Its identifier, if the AWS API has given it one. Commands accept both names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
    /// Its host, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Its permanent identifier.
    pub id: String,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Its state.
    pub state: State,
    /// Readers of lower tiers are promoted first.
    pub promotion_tier: u8,
    /// Where its database server listens.
    pub address: String,
    /// Its replica lag, if it answers.
    pub lag_ms: Option<u64>,
}

/// Adds a reader, and waits until it accepts connections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddReader {
    /// Its promotion tier, up to [`TIER_MAX`]; 1 by default.
    pub tier: Option<u8>,
    /// Its host; by default one in the zone with the fewest instances.
    pub host: Option<String>,
}

/// The result of [`AddReader`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReaderAdded {
    /// The new reader.
    #[serde(flatten)]
    pub reader: Reader,
    /// The URL of the reader endpoint.
    pub reader_endpoint: String,
}

/// Changes the promotion tier of an instance. The writer's applies once it is a reader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetPromotionTier {
    /// The instance.
    pub name: String,
    /// Up to [`TIER_MAX`].
    pub tier: u8,
}

/// Removes a reader, and closes its sessions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveReader {
    /// The reader.
    pub name: String,
}

/// A reader or an endpoint that was removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Removed {
    /// Its name.
    pub name: String,
    /// Its permanent identifier.
    pub id: String,
    /// The tags that it had.
    pub tags: BTreeMap<String, String>,
}

/// Carries out a planned failover (a switchover) to a reader, or to a new instance if no reader can be promoted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailOver {
    /// The reader to promote; by default an available one of the lowest tier.
    pub to: Option<String>,
}

/// The result of [`FailOver`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailedOver {
    /// The new writer.
    pub writer: String,
    /// Its identifier, if the AWS API has given it one. Commands accept both names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
    /// Its permanent identifier.
    pub id: String,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// The previous writer.
    pub previous: String,
    /// For how long writes were paused. It is null with several writers, and if no server is to commit here.
    pub writes_paused_ms: Option<u64>,
    /// How many readers receive the new writer's log. It is null in the same cases.
    pub readers_following: Option<usize>,
    /// How many sessions of the endpoints were pinned to a server that has ended. It is null if no proxy has answered.
    #[serde(default)]
    pub sessions_closed: Option<usize>,
}
