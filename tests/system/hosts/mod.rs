//! Clusters that span several hosts, which `harness::hosts` builds from namespaces.

mod failures;
mod faults;
mod identities;
mod lease;
mod operations;
mod sessions;
mod metadata;
mod upgrades;
mod placement;
