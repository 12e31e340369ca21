//! The metadata store: a small transactional key-value store, and the clusters, volumes and storage nodes that it records.
//!
//! Commits, reads and logins of the databases never need it. Every change is durable before it is acknowledged.
//! `docs/internals/formats/metadata.md` describes the keys and the file.
//!
//! | module | job |
//! |---|---|
//! | [`kv`], `error` | the [`Store`] interface |
//! | `memory`, `file`, `etcd`, `connection`, `changes` | its implementations: in memory, in `metadata.redb`, in etcd, and through the socket |
//! | [`secrets`] | the encryption of values |
//! | `update` | read-modify-write on that interface |
//! | `keys`, `header`, `records`, `migration` | the format, and the conversion of format 1 |
//! | `parts`, `descriptors` | volume descriptors, split into keys of bounded size |
//! | `cluster`, `discarded`, `registry` | the rules for epochs, writers, volumes and storage nodes |
//! | [`message`], `requests`, `server`, [`config`] | the control process, which serves one line of JSON for each request |
//! | `routing`, `replication`, `incarnation`, `report` | several hosts: forwarding, the move to etcd, its members, and snapshots |
//! | [`recovery`] | the content of a store that replaces a lost one |
//! | [`metrics`], `sampling` | its metrics |
//! | [`client`] | the asynchronous client for clusters and storage nodes |

mod changes;
pub mod client;
mod cluster;
pub mod config;
mod connection;
mod descriptors;
mod discarded;
mod error;
mod etcd;
mod file;
mod header;
mod incarnation;
mod keys;
pub mod kv;
mod memory;
pub mod message;
pub mod metrics;
mod migration;
mod parts;
mod records;
pub mod recovery;
mod registry;
mod replication;
mod report;
mod requests;
mod routing;
mod sampling;
pub mod secrets;
mod server;
mod update;
pub mod volumes;
pub mod writers;

pub use client::{Client, ControlError};
pub use cluster::{ABANDONED_VOLUMES_MAX, reserve_epoch, skip_epochs};
pub use config::ControlConfig;
pub use connection::Connection;
pub use error::{FORMAT_VERSION, StoreError};
pub use file::RedbStore;
pub use header::share_epochs;
pub use incarnation::Incarnation;
pub use keys::{EPOCH_COUNTER, MAIN_CLUSTER, global_record_key};
pub use kv::{Entry, Outcome, Snapshot, Store, Transaction};
pub use memory::MemoryStore;
pub use replication::files::{Files, LocalMember, etcd_program};
pub use replication::host::{Peer, Topology};
pub use report::{Backend, MemberStatus, StoreStatus};
pub use server::{CONNECTIONS_MAX, SILENCE_MAX, Site, run};

#[cfg(test)]
mod tests;
