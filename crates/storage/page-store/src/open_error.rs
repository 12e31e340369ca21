//! Why a store cannot be opened.

use units::SegmentId;

use crate::error::ReadError;
use crate::journal::AppendError;
use crate::manifest::ManifestError;

/// Why a store could not be opened.
#[derive(Debug, Clone, thiserror::Error)]
pub enum OpenError {
    /// A file cannot be read or written.
    #[error("{file}: {what}")]
    Io {
        /// The file.
        file: String,
        /// What the operating system says.
        what: String,
    },
    /// A file without which nothing can be trusted is damaged.
    #[error("{0}: this copy is lost; remove its folder and let the volume replace it")]
    Damaged(String),
    /// The files are of another build.
    #[error("{0}")]
    Version(String),
    /// The journal cannot be continued.
    #[error(transparent)]
    Journal(#[from] AppendError),
    /// A layer is damaged or missing.
    #[error(transparent)]
    Layer(#[from] ReadError),
    /// There is no engine for a segment.
    #[error("segment {0}: {1}")]
    Engine(SegmentId, String),
}

impl OpenError {
    pub(crate) fn io(file: &str, error: &std::io::Error) -> OpenError {
        OpenError::Io {
            file: file.to_owned(),
            what: error.to_string(),
        }
    }
}

impl From<ManifestError> for OpenError {
    fn from(error: ManifestError) -> OpenError {
        match error {
            ManifestError::Io(what) => OpenError::Io {
                file: "manifest".to_owned(),
                what,
            },
            ManifestError::Damaged(_) => OpenError::Damaged(error.to_string()),
            ManifestError::Version { .. } => OpenError::Version(error.to_string()),
        }
    }
}
