//! The data keys of encrypted clusters. `docs/internals/key-management.md` describes the design.
//!
//! The metadata store and each host's key file hold the wrapped keys. The agent unwraps them, and serves them to its host's daemons.
//!
//! Invariants:
//! - A key is durable in the metadata store and in the host's key file before it is assigned to a volume.
//! - The store and the files are merged, never overwritten, so a copy that went back in time loses no key.
//! - Unwrapped data keys exist only in memory, and never leave their host.

mod changes;
mod client;
mod master_key_use;
pub mod protocol;
pub mod store;
mod view;

pub use crate::wrapped_keys::file::{KeyFile, master_key, owner_of, owners};
pub use crate::wrapped_keys::generated;
pub use crate::wrapped_keys::record::{KeyRecord, KeyVersion};
pub use crate::wrapped_keys::source::{KeySource, explain};
pub use changes::{check, first_version, inherit, refresh, relocate, rotate, wrap};
pub use client::{current, follow, keyring, open, pass_credentials, require};
pub use master_key_use::{open_here, record_unwrap, unwrap_here};
pub use view::{ClusterKeys, HeldKeys, KeyState, Scope, View};

#[cfg(test)]
mod tests;
