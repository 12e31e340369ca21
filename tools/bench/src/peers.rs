//! Borealis with its defaults beside what a user would run instead: a tuned stock server with two synchronous replicas.

pub mod client;
pub mod deployment;
pub mod disk_server;
pub mod disks;
pub mod fair;
pub mod figures;
pub mod limited_disk;
mod namespaces;
mod round;
mod usage;
