//! The metadata store: the volume's descriptor under compare-and-swap, epochs, who is the writer, and which storage nodes there are.
//!
//! Small and rarely asked: data flows without it. Everything it answers to have done is synced. The descriptor is text that
//! only the volume's crates understand.
//!
//! | module | job |
//! |---|---|
//! | [`config`] | its configuration |
//! | `store` | the one file, `metadata.redb` |
//! | `cluster` | one cluster's entries in it |
//! | `registry` | the storage nodes: who there is, who is silent, what is wanted of them |
//! | [`message`] | what is asked and answered, one line of JSON each |
//! | `server` | the socket |
//! | [`metrics`] | what it tells in numbers |
//! | [`client`] | for everybody else |

mod changes;
pub mod client;
mod cluster;
pub mod config;
mod connection;
mod error;
mod file;
pub mod kv;
mod memory;
pub mod message;
pub mod metrics;
mod registry;
mod sampling;
mod server;
mod store;

pub use client::{Client, ControlError};
pub use cluster::ABANDONED_VOLUMES_MAX;
pub use config::ControlConfig;
pub use connection::Connection;
pub use error::{FORMAT_VERSION, StoreError};
pub use file::RedbStore;
pub use kv::{Entry, Outcome, Snapshot, Store, Transaction};
pub use memory::MemoryStore;
pub use server::{CONNECTIONS_MAX, SILENCE_MAX, run};

#[cfg(test)]
mod tests;
