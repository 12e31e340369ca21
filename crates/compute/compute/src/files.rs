//! Steps on files and folders, whose errors say what they were about.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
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

/// Writes a file anew. It survives a power cut, as does its name: a cut in the middle leaves the old one or the new one.
pub fn replace(path: &Path, text: &[u8]) -> Result<(), DirectoryError> {
    let mut next = path.as_os_str().to_owned();
    next.push(".next");
    let next = PathBuf::from(next);
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&next).map_err(at(&next))?;
    file.write_all(text).and_then(|()| file.sync_all()).map_err(at(&next))?;
    fs::rename(&next, path).map_err(at(path))?;
    let folder = path.parent().unwrap_or(path);
    File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(at(folder))
}
