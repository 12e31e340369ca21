//! Steps on files and folders, whose errors say what they were about.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A failed step, with what it was about.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {error}")]
pub struct DirectoryError {
    path: PathBuf,
    error: io::Error,
}

impl From<DirectoryError> for io::Error {
    fn from(failed: DirectoryError) -> io::Error {
        io::Error::new(failed.error.kind(), failed)
    }
}

/// Says of an error that it is about this path.
pub fn at(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError + '_ {
    move |error| DirectoryError {
        path: path.to_owned(),
        error,
    }
}

/// Makes a folder and those above it, for its user alone.
pub fn make(folder: &Path) -> Result<(), DirectoryError> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(folder).map_err(at(folder))
}

/// Removes a folder with all in it, or a link to one, if it is there.
pub fn remove(folder: &Path) -> Result<(), DirectoryError> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(folder)(error)),
        _ => Ok(()),
    }
}

/// Creates or replaces a file that only its owner may read, atomically and durably.
pub fn replace(path: &Path, text: &[u8]) -> Result<(), DirectoryError> {
    ::io::replace_file(path, text, ::io::Access::OwnerOnly).map_err(at(path))
}
