//! Clusters that span several hosts, which `harness::hosts` builds from namespaces.

mod addresses;
mod chaos;
mod containers;
pub(crate) mod encryption;
mod failures;
mod faults;
mod hot_lists;
mod identities;
mod lease;
mod membership;
mod metadata;
mod operations;
mod partial_failures;
mod placement;
mod read_quorum;
pub mod sessions;
mod site;
pub(crate) mod upgrades;
