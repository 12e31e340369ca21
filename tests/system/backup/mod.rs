//! Continuous backup, snapshots and point-in-time restore.

mod automatic;
pub mod backups;
pub mod buckets;
mod damage;
mod operations;
mod referenced_files;
mod restores;
