//! Backups, snapshots, exports and backtracks, and their share in the actions on clusters. `restores.rs` creates clusters from them.

pub(crate) mod automated;
pub(crate) mod backtracks;
pub(crate) mod exports;
pub(crate) mod repository;
pub(crate) mod restore_steps;
pub(crate) mod settings;
pub(crate) mod snapshot_list;
pub(crate) mod snapshot_steps;
pub(crate) mod snapshots;
pub(crate) mod tables;
pub(crate) mod upkeep;
mod wakeup;
