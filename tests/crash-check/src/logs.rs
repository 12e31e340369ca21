//! The log files below a directory, in which daemons may still be running.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Every file that is named `log` or is in a folder of that name.
pub fn below(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in
        if_present(fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>))?.unwrap_or_default()
    {
        match if_present(entry.file_type())? {
            Some(kind) if kind.is_dir() => files.extend(below(&entry.path())?),
            Some(kind) if kind.is_file() && (directory.ends_with("log") || entry.file_name() == "log") => {
                files.push(entry.path())
            }
            _ => {}
        }
    }
    files.sort();
    Ok(files)
}

/// The text of a log, which is empty if the file has just been rotated.
pub fn read(file: &Path) -> io::Result<String> {
    let bytes = if_present(fs::read(file))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Copies the logs below `directory` into `destination`, under their whole paths.
pub fn copy(directory: &Path, destination: &Path) -> io::Result<()> {
    for file in below(directory)? {
        let copy = destination.join(file.strip_prefix("/").unwrap_or(&file));
        fs::create_dir_all(copy.with_file_name(""))?;
        if_present(fs::copy(&file, copy))?;
    }
    Ok(())
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}
