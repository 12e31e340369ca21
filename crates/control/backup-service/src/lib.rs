//! A cluster's continuous backup: the daemon that writes its backup repository, and the restore of a volume from one.

pub mod config;
pub mod daemon;
mod distribution;
pub mod envelopes;
mod error;
mod jobs;
mod leases;
pub mod left_repository;
pub mod live_data;
pub mod local_store;
pub mod metrics;
mod nodes;
pub mod protocol;
mod random;
pub mod report;
pub mod repository;
pub mod restore;
mod restore_files;
mod shared_disk;
pub mod shared_folder;
pub mod sources;
mod volumes;
mod worker;

pub use error::{error_code, explain};
pub use protocol::NAME;
pub use random::random;
