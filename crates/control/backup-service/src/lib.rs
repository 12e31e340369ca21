//! A cluster's continuous backup: the daemon that keeps its archive, and the way back from one (`docs/operate/backup-and-pitr.md`).

pub mod config;
pub mod daemon;
pub mod filling;
mod giving;
mod jobs;
mod leases;
pub mod metrics;
mod nodes;
pub mod questions;
pub mod report;
mod restore_files;
pub mod ways;
mod worker;

/// What the daemon is called.
pub const NAME: &str = "backup";

/// The error, and what to do about it.
pub fn explain(error: archive::ArchiveError) -> anyhow::Error {
    anyhow::anyhow!("{error}\nhint:  {}", error.hint())
}

/// A number that nobody has drawn before.
pub fn random() -> anyhow::Result<u64> {
    getrandom::u64().map_err(|error| anyhow::anyhow!("random bytes: {error}"))
}
