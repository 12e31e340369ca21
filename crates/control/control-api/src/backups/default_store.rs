//! Requests for the default backup store, and for repositories that have outlived their clusters.

use serde::{Deserialize, Serialize};

use super::store::StoreOptions;

/// The most stores whose access settings are remembered.
pub const REMEMBERED_STORES_MAX: usize = 100;

/// Describes the default store and the remembered ones.
#[derive(Clone, Serialize, Deserialize)]
pub struct DescribeStores;

/// The stores of the directory.
#[derive(Serialize, Deserialize)]
pub struct Stores {
    /// The store in which new repositories are created. Several hosts have none until one is set.
    pub default: Option<String>,
    /// The default store is inside the directory, and would be lost with it.
    pub is_local: bool,
    /// The stores whose access settings are remembered.
    pub remembered: Vec<String>,
}

/// Sets the default store, or replaces its credentials. Existing repositories stay where they are.
#[derive(Clone, Serialize, Deserialize)]
pub struct SetDefaultStore {
    /// A bucket's prefix or an existing folder.
    pub url: String,
    /// How it is reached.
    pub store: StoreOptions,
}

/// Remembers how the cluster's repository is reached, so that it stays accessible after the cluster is removed.
#[derive(Clone, Serialize, Deserialize)]
pub struct RememberStore;

/// Deletes the remembered access settings of a store. If it was the default store, the built-in default applies again.
#[derive(Clone, Serialize, Deserialize)]
pub struct ForgetStore {
    /// The store.
    pub url: String,
}

/// Starts the cluster's backup in the default store. A backup that exists stays where it is, and gets the retention period.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackUpToDefaultStore {
    /// The retention period; `None` keeps its value or takes the default.
    pub keep_seconds: Option<u64>,
}

/// Deletes history or snapshots from a repository to which no cluster is backed up. It can be repeated.
#[derive(Clone, Serialize, Deserialize)]
pub struct PruneRepository {
    /// The repository.
    pub url: String,
    /// How it is reached.
    pub store: StoreOptions,
    /// The snapshots to delete.
    pub snapshots: Vec<String>,
    /// Whether to delete everything that only point-in-time restores need.
    pub drops_history: bool,
}

/// The result of [`PruneRepository`].
#[derive(Serialize, Deserialize)]
pub struct RepositoryPruned {
    /// The repository.
    pub url: String,
    /// A restore or a share link may still need objects. Repeating the request later deletes them.
    pub is_deferred: bool,
}
