//! Wraps data keys with a master key in a file, in AWS KMS or in Vault's transit engine. All calls block, on any thread.
//!
//! Invariants:
//! - An envelope is returned only after the master key has opened it again.
//! - An envelope names its master key, but no server and no credentials. Those come from the caller's [`KeyAccess`].
//! - No error contains a key, a credential or a server's own text.

mod access;
mod client;
pub mod config;
mod envelope;
mod environment;
mod error;
mod files;
mod key_file;
mod kms;
mod master_key;
mod vault;

pub use access::{ENVIRONMENT_PROXY, KeyAccess};
pub use envelope::KeyEnvelope;
pub use environment::{API_KEY_PREFIX, Environment, VAULT_TOKEN_VARIABLE};
pub use error::{KeyError, KeyErrorKind};
pub use master_key::{KmsKey, MasterKey, VaultKey};

#[cfg(test)]
mod tests;
