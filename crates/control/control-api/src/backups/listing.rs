//! The backup repositories in a store.

use serde::{Deserialize, Serialize};

use super::report::Span;
use super::store::StoreOptions;

/// Lists the repository at a URL, or else those in its folders. It needs no cluster and no master key.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListRepositories {
    /// The store.
    pub url: String,
    /// How it is reached.
    pub store: StoreOptions,
}

/// The backup of one cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedRepository {
    /// What a restore names.
    pub url: String,
    /// The restorable times.
    pub spans: Vec<Span>,
    /// The names of its snapshots.
    pub snapshots: Vec<String>,
    /// Its size.
    pub bytes: u64,
}
