//! The error codes of a backup repository's failures.

use archive::ArchiveError;
use control_api::{Error, ErrorCode};
use object_store::Trouble;

/// The typed error, with its code and its hint.
pub fn explain(error: ArchiveError) -> anyhow::Error {
    Error::new(error_code(&error), error.to_string())
        .with_hint(error.hint())
        .into()
}

/// The code under which a failure is reported.
pub fn error_code(error: &ArchiveError) -> ErrorCode {
    match error {
        ArchiveError::Store(error) => match error.trouble {
            Trouble::Away | Trouble::Busy => ErrorCode::Unavailable,
            Trouble::Denied => ErrorCode::PermissionDenied,
            Trouble::NoPlace => ErrorCode::NotFound,
            Trouble::Full => ErrorCode::LimitExceeded,
            Trouble::Access => ErrorCode::InvalidConfiguration,
        },
        ArchiveError::Source(_) | ArchiveError::Overtaken { .. } | ArchiveError::Unlisted(_) => ErrorCode::Unavailable,
        ArchiveError::Missing(_) | ArchiveError::Damaged { .. } => ErrorCode::Corruption,
        ArchiveError::Version { .. } | ArchiveError::Overwrites | ArchiveError::NoLinks => ErrorCode::Unsupported,
        ArchiveError::Foreign | ArchiveError::SnapshotExists(_) => ErrorCode::AlreadyExists,
        ArchiveError::Empty | ArchiveError::NoSnapshot(_) => ErrorCode::NotFound,
        ArchiveError::NotThen { .. } | ArchiveError::NotThere(_) | ArchiveError::GivenUp => ErrorCode::NotRestorable,
        ArchiveError::KeysUnavailable(_) | ArchiveError::MissingKey(_) => ErrorCode::Unavailable,
        ArchiveError::Reencrypted => ErrorCode::NotRestorable,
        ArchiveError::TooManySnapshots(_) => ErrorCode::LimitExceeded,
    }
}
