//! Authenticated encryption with the data keys of volumes. `docs/internals/formats/encryption.md` has the format.
//!
//! Invariants:
//! - Every message has its own AES-256-GCM key, derived from the data key and a random salt. No counter has to survive a crash, a
//!   clone or a `fork`, and a place that is rewritten never reuses a nonce.
//! - A ciphertext names its data key but not its file, so it can be copied unchanged between segments, clones and backups.
//! - A missing key and a corrupt ciphertext are different errors.

mod ciphertext;
mod data_key;
mod key_id;
mod key_set;
mod keyring;

pub use ciphertext::{DecryptError, HEADER_BYTES, OVERHEAD_BYTES, Purpose, Salt, is_encrypted, key_of};
pub use data_key::{DataKey, KEY_BYTES};
pub use key_id::{KeyId, ParseKeyIdError};
pub use key_set::KeySet;
pub use keyring::{Assignments, KeyUnavailable, Keyring, VolumeKeys};

#[cfg(test)]
mod tests;
