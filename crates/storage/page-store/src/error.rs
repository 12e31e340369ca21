//! Why the store cannot read, or cannot write.

use std::io as std_io;

use encryption::KeyUnavailable;
use engine::EngineError;
use units::{Lsn, SegmentId};

/// Why a page or an entry cannot be given. Another copy may have it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No such segment in this store.
    #[error("this store has no segment {0}")]
    UnknownSegment(SegmentId),
    /// The engine cannot make the page.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A file does not say what was written to it.
    #[error("{file} is damaged: {what}")]
    Corrupt {
        /// The file.
        file: String,
        /// What is wrong with it.
        what: String,
    },
    /// A peer asks for, or gives, something that cannot be.
    #[error("versions between peers: {0}")]
    Malformed(String),
    /// The volume's keys have not reached the node. Nothing is lost, and the caller tries again.
    #[error(transparent)]
    Key(#[from] KeyUnavailable),
    /// A file is gone.
    #[error("{file} is missing")]
    Missing {
        /// The file.
        file: String,
    },
    /// Something that this copy of the segment once held is lost: its pages cannot be made.
    #[error("this copy of segment {0} has lost something: another copy has it")]
    Lost(SegmentId),
    /// There is no room to write a file.
    #[error("{file}: the disk is full")]
    DiskFull {
        /// The file.
        file: String,
    },
    /// Re-encryption would take disk space that commits need.
    #[error("re-encryption needs {} MiB of free disk space", .0.div_ceil(1 << 20))]
    NeedsSpace(u64),
    /// A file would have to be read from the disk, and the caller does not wait for that (see [`io::at_once`]).
    #[error("it would have to wait for the disk")]
    WouldWait,
    /// Blocks that the read needs are still in an archive. They are fetched before others.
    #[error("it is still in the archive")]
    NotFetched {
        /// Which one.
        archive: u64,
    },
    /// A file cannot be read or written.
    #[error("{file}: {what}")]
    Io {
        /// The file.
        file: String,
        /// What the operating system says.
        what: String,
    },
    /// Versions that the read needs may have been materialized since it was permitted.
    #[error("versions are folded up to {through}, and this is a read as of {read_point}")]
    Materialized {
        /// As of where.
        read_point: Lsn,
        /// How far versions may be materialized.
        through: Lsn,
    },
    /// Log is asked for that is not kept any more.
    #[error("no log is kept below {0}")]
    Collected(Lsn),
    /// Nothing is known at or below the position.
    #[error("no flush is known at or below {0}")]
    NoFlush(Lsn),
}

impl ReadError {
    pub(crate) fn corrupt(file: &str, what: &str) -> ReadError {
        ReadError::Corrupt {
            file: file.to_owned(),
            what: what.to_owned(),
        }
    }

    pub(crate) fn io(file: &str, error: &std_io::Error) -> ReadError {
        if error.kind() == std_io::ErrorKind::NotFound {
            return ReadError::Missing { file: file.to_owned() };
        }
        if error.kind() == std_io::ErrorKind::WouldBlock {
            return ReadError::WouldWait;
        }
        if is_full(error) {
            return ReadError::DiskFull { file: file.to_owned() };
        }
        ReadError::Io {
            file: file.to_owned(),
            what: error.to_string(),
        }
    }
}

/// Whether this is an error of a disk without room.
pub(crate) fn is_full(error: &std_io::Error) -> bool {
    matches!(
        error.kind(),
        std_io::ErrorKind::StorageFull | std_io::ErrorKind::QuotaExceeded
    )
}
