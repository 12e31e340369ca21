//! Reading key files and credentials files.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use crate::config::FILE_BYTES_MAX;
use crate::error::KeyError;
use crate::error::KeyErrorKind::{Denied, Invalid, Unavailable};

/// Reads a small regular file. A pipe or a device could block, and would not have the same content at the next start.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, KeyError> {
    let unreadable = |error: std::io::Error| {
        let kind = match error.kind() {
            ErrorKind::PermissionDenied => Denied,
            _ => Unavailable,
        };
        let hint = "the file must exist on every host, and the user who runs the daemons must be able to read it";
        kind.error(format!("read {}: {error}", path.display()), hint)
    };
    let metadata = path.metadata().map_err(unreadable)?;
    if !metadata.is_file() || FILE_BYTES_MAX < metadata.len() {
        let why = format!(
            "{} is not a regular file of at most {FILE_BYTES_MAX} bytes",
            path.display()
        );
        return Err(Invalid.error(why, "check the path"));
    }
    let mut content = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut content));
    read.map(|_| content).map_err(unreadable)
}

/// Refuses a file inside the directory, also if a symbolic link leads there.
pub(crate) fn require_outside(path: &Path, directory: &Path) -> Result<(), KeyError> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if real(path).starts_with(real(directory)) {
        let why = format!(
            "{} is inside {}, so a copy of that directory would include it",
            path.display(),
            directory.display()
        );
        return Err(Invalid.error(why, "keep master keys and their credentials on another device"));
    }
    Ok(())
}
