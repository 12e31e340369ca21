//! Why a storage node ends.

use std::path::PathBuf;

/// Why a storage node could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Its configuration contradicts itself.
    #[error("configuration: {0}")]
    Config(String),
    /// Its directory is not its own, of another version, or cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Its files cannot be opened.
    #[error("open the page store: {0}")]
    Store(#[from] page_store::OpenError),
    /// A segment's state is not readable.
    #[error("segment {segment}: {error}")]
    State {
        /// Which.
        segment: units::SegmentId,
        /// Why.
        error: segment::StateError,
    },
    /// The address cannot be listened on.
    #[error("listen on {address}: {error}")]
    Listen {
        /// The address.
        address: String,
        /// What the operating system says.
        error: std::io::Error,
    },
    /// A sync of the journal failed: what it holds is known only after a restart.
    #[error("the journal is closed ({0}); the node has to be started again")]
    JournalClosed(String),
    /// A thread could not be started.
    #[error("start a thread: {0}")]
    Thread(std::io::Error),
}

/// Version of everything in the directory. Another one is refused.
pub const FORMAT_VERSION: u32 = 1;

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// It cannot be read or written.
    #[error("{file}: {error}")]
    Io {
        /// The file.
        file: PathBuf,
        /// What the operating system says.
        error: std::io::Error,
    },
    /// Another process works in it.
    #[error("another process is using {0}")]
    InUse(PathBuf),
    /// It is another node's.
    #[error("{file} says that this directory belongs to {found}, not to {expected}")]
    Foreign {
        /// The file.
        file: PathBuf,
        /// Node and cluster it belongs to.
        found: String,
        /// Node and cluster that was started.
        expected: String,
    },
    /// It was written by another build.
    #[error(
        "{file}: format version {found}, this build reads version {FORMAT_VERSION}; pg_dump with the other build moves the data"
    )]
    Version {
        /// The file.
        file: PathBuf,
        /// Its version.
        found: u32,
    },
    /// It is not what this program writes.
    #[error("{file} cannot be understood: {what}")]
    Malformed {
        /// The file.
        file: PathBuf,
        /// Why.
        what: String,
    },
}
