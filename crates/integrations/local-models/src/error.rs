//! Why a model cannot be installed or run.

use std::io;
use std::path::{Path, PathBuf};

use crate::catalog::{Kind, LANGUAGES};

/// Why a model cannot be installed or run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file of the model, or ONNX Runtime, is missing.
    #[error("the local model {0} is not installed on this instance's host")]
    NotInstalled(Kind),
    /// The sentiment model was not trained on this language.
    #[error("the local sentiment model does not support the language \"{0:.32}\"")]
    UnsupportedLanguage(String),
    /// The caller has stopped waiting.
    #[error("the request was cancelled")]
    Cancelled,
    /// ONNX Runtime cannot be found or loaded.
    #[error("ONNX Runtime is not available: {0}")]
    Runtime(String),
    /// ONNX Runtime has reported an error.
    #[error("the local model has failed: {0}")]
    Inference(String),
    /// Another process holds the folder's lock.
    #[error("another model is being pulled on this host")]
    Busy,
    /// A server did not deliver a file.
    #[error("the download of {0} failed: {1}")]
    Download(&'static str, String),
    /// A file differs from the pinned one.
    #[error("{0} does not have the expected SHA-256 checksum {1}")]
    Checksum(&'static str, &'static str),
    /// A file cannot be read.
    #[error("cannot read {0}: {1}")]
    Read(PathBuf, io::Error),
    /// A file cannot be written.
    #[error("cannot write {0}: {1}")]
    Write(PathBuf, io::Error),
}

impl Error {
    /// A sentence that says what to do next.
    pub fn hint(&self) -> String {
        let hint = match self {
            Error::NotInstalled(kind) => {
                &format!("Run `borealis model pull {kind}` on every host that runs instances.")
            }
            Error::UnsupportedLanguage(_) => &format!("Use one of {}.", LANGUAGES.join(", ")),
            Error::Cancelled => "Run the statement again.",
            Error::Runtime(_) => {
                "Let `borealis model pull` download it, or name a working library with --runtime FILE."
            }
            Error::Inference(_) => "Check the host's free memory, and run `borealis model pull` to repair the files.",
            Error::Busy => "Wait until that command has ended.",
            Error::Download(..) => "Check HF_ENDPOINT, HTTPS_PROXY and SSL_CERT_FILE, or use --from FOLDER.",
            Error::Checksum(..) => {
                "The source has a damaged file, a Git LFS pointer or another revision. Fetch it again."
            }
            Error::Read(..) => "Check that the file exists, and that the owner of the data directory may read it.",
            Error::Write(..) => "Check the free space and the permissions of the data directory.",
        };
        hint.to_owned()
    }

    pub(crate) fn reading(path: &Path) -> impl Fn(io::Error) -> Error {
        move |error| Error::Read(path.to_owned(), error)
    }

    pub(crate) fn writing(path: &Path) -> impl Fn(io::Error) -> Error {
        move |error| Error::Write(path.to_owned(), error)
    }
}

impl<Recovered> From<ort::Error<Recovered>> for Error {
    fn from(error: ort::Error<Recovered>) -> Error {
        Error::Inference(error.to_string())
    }
}

/// An error's message, followed by those of its causes.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}
