//! Why a call of the metadata store fails.

use std::path::PathBuf;

/// The version of the store's format, which `docs/internals/formats/metadata.md` describes.
pub const FORMAT_VERSION: u64 = 2;

/// Why the store cannot be used. If a commit fails with one of these, its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be opened, read or written.
    #[error("metadata store: {0}")]
    Database(#[from] redb::Error),
    /// The file or its directory cannot be created, accessed or synced.
    #[error("metadata store, {path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// Another process has the file open.
    #[error("the metadata store {0} is locked by another process")]
    Locked(PathBuf),
    /// The control process is not running, or did not answer in time.
    #[error("the control process does not answer on {socket}: {error}")]
    Unreachable {
        /// Its socket.
        socket: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// etcd has no majority, or the hosts that have the store are out of reach.
    #[error("the metadata store is unavailable: {0}")]
    Unavailable(String),
    /// A secret cannot be read or written, because no process has the metadata key. Nothing was changed.
    #[error("the secrets in the metadata store are waiting for their key: {0}")]
    MissingKey(String),
    /// The control process reported a failure.
    #[error("the control process: {0}")]
    Failed(String),
    /// The file has another format version.
    #[error("the metadata store has format version {0}, but this build uses version {FORMAT_VERSION}")]
    Version(u64),
    /// The store's header requires features of a later release.
    #[error("the metadata store requires features that this build does not have: {}", .0.join(", "))]
    Features(Vec<String>),
    /// The transaction breaks a rule of [`crate::Transaction`]. Nothing was changed.
    #[error("metadata store: invalid transaction: {0}")]
    InvalidTransaction(String),
    /// Concurrent changes kept invalidating an update. Nothing was changed.
    #[error("metadata store: too many concurrent changes")]
    Contended,
    /// A value is missing or cannot be decoded.
    #[error("metadata store: the entry {name} is invalid: {error}")]
    Entry {
        /// Its key.
        name: String,
        /// What is wrong with it.
        error: String,
    },
}

impl StoreError {
    pub(crate) fn entry(key: &str, error: impl std::fmt::Display) -> StoreError {
        StoreError::Entry {
            name: key.to_owned(),
            error: error.to_string(),
        }
    }

    /// Whether the store is temporarily out of reach, so that a later attempt may succeed.
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self,
            StoreError::Locked(_)
                | StoreError::Unreachable { .. }
                | StoreError::Unavailable(_)
                | StoreError::MissingKey(_)
                | StoreError::Contended
        )
    }
}
