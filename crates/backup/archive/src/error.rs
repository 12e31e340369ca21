//! What can go wrong with an archive.

use encryption::KeyId;
use object_store::StoreError;
use units::Lsn;

/// Why an archive does not take or give something. Times are microseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The store does not do its part.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The cluster does not do its part.
    #[error("{0}")]
    Source(String),
    /// An object that a manifest names is not there.
    #[error("{0} is missing in the store")]
    Missing(String),
    /// An object is not as it was written.
    #[error("{name} is damaged: {why}")]
    Damaged {
        /// The object.
        name: String,
        /// How it shows.
        why: String,
    },
    /// Another build wrote it.
    #[error("{name} has format version {found}, this build reads versions up to {newest}")]
    Version {
        /// The object.
        name: String,
        /// Its version.
        found: u8,
        /// The newest version that this build reads.
        newest: u8,
    },
    /// This directory did not write the newest manifest.
    #[error("the store holds another cluster's backup, or one that a copy of this directory has written to")]
    Foreign,
    /// The store overwrites objects.
    #[error("the store does not honour If-None-Match: it would let one manifest overwrite another")]
    Overwrites,
    /// Storage nodes have folded what an increment was to fetch.
    #[error("page versions up to {floor} were garbage-collected while those up to {through} were being uploaded")]
    Overtaken {
        /// The increment's end.
        through: Lsn,
        /// Where old versions begin.
        floor: Lsn,
    },
    /// There is nothing to restore.
    #[error("the store has no finished backup")]
    Empty,
    /// The archive does not have that time.
    #[error("the backup does not have that time")]
    NotThen {
        /// The nearest time before it that it has.
        before_us: Option<u64>,
        /// The nearest time after it.
        after_us: Option<u64>,
    },
    /// The archive does not have that place of the log.
    #[error("the backup does not have the volume as of {0}")]
    NotThere(Lsn),
    /// A lease was written, but a sweep would not find it.
    #[error("the store does not list {0} yet")]
    Unlisted(String),
    /// A plan has left the archive since it was made.
    #[error("that state has just expired from the backup")]
    GivenUp,
    /// No snapshot has that name.
    #[error("there is no snapshot {0}")]
    NoSnapshot(String),
    /// One has that name.
    #[error("the snapshot {0} already exists")]
    SnapshotExists(String),
    /// There is no room for one more.
    #[error("a backup repository has at most {0} snapshots")]
    TooManySnapshots(usize),
    /// The store signs no URLs.
    #[error("a snapshot in a folder cannot be shared by link")]
    NoLinks,
    /// The cluster's keys are not available, for this reason.
    #[error("{0}")]
    KeysUnavailable(String),
    /// The data may be intact, but its key is not among those that were given.
    #[error("the data key {0} is not available")]
    MissingKey(KeyId),
    /// Re-encryption has replaced the objects that were being read.
    #[error("the backup was re-encrypted with a new key in the meantime")]
    Reencrypted,
}

impl ArchiveError {
    /// What to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            ArchiveError::Store(error) => error.hint(),
            ArchiveError::Source(_) => "`borealis status` shows which daemons answer",
            ArchiveError::Missing(_) | ArchiveError::Damaged { .. } => {
                "`borealis backup verify` shows which times can be restored without it"
            }
            ArchiveError::Version { .. } => "use the build that wrote it",
            ArchiveError::KeysUnavailable(_) | ArchiveError::MissingKey(_) => {
                "`borealis encryption` shows the state of the cluster's keys"
            }
            ArchiveError::Reencrypted => "run the command again",
            ArchiveError::Foreign => "name an empty prefix or folder",
            ArchiveError::Overwrites => "use a server that supports conditional writes, or a folder",
            ArchiveError::Overtaken { .. } => "the upload starts again; a larger --backlog gives it more time",
            ArchiveError::Empty => "check the URL; `borealis backup` shows the progress of the first base backup",
            ArchiveError::NotThen { .. } | ArchiveError::NotThere(_) | ArchiveError::GivenUp => {
                "name a restorable time, or omit --at for the newest state"
            }
            ArchiveError::Unlisted(_) => "try again, or restore with --fetch-first",
            ArchiveError::NoSnapshot(_) => "`borealis snapshot list` shows them",
            ArchiveError::SnapshotExists(_) => "choose another name",
            ArchiveError::TooManySnapshots(_) => "`borealis snapshot remove NAME` removes one",
            ArchiveError::NoLinks => "`borealis snapshot copy` puts the snapshot into a bucket, or into another folder",
        }
    }
}
