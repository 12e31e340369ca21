//! A cluster's continuous backup: the daemon that writes its backup repository, and the restore of a volume from one.

pub mod config;
pub mod daemon;
mod distribution;
pub mod envelopes;
mod error;
mod jobs;
mod leases;
pub mod local_store;
pub mod metrics;
mod nodes;
pub mod protocol;
pub mod report;
pub mod repository;
pub mod restore;
mod restore_files;
pub mod shared_folder;
pub mod sources;
mod volumes;
mod worker;

pub use error::{error_code, explain};

/// The daemon's name.
pub const NAME: &str = "backup";

/// A random number from the operating system.
pub fn random() -> anyhow::Result<u64> {
    getrandom::u64().map_err(|error| anyhow::anyhow!("random bytes: {error}"))
}
