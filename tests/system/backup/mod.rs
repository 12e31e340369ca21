//! Continuous backup, snapshots and point-in-time restore.

pub mod backups;
mod buckets;
mod damage;
mod operations;
mod referenced_files;
mod restores;
