//! Continuous backup, snapshots and point-in-time restore.

pub mod backups;
mod buckets;
mod restores;
