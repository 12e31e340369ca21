//! Steps on files.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use control_api::error;
use serde::de::DeserializeOwned;

/// Decodes a file, if it is there.
pub fn load_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    let invalid = || error!(InvalidConfiguration, "{} cannot be understood", path.display());
    serde_json::from_slice(&text).map(Some).with_context(invalid)
}

/// Removes a file, if it is there.
pub fn remove_file(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Removes a folder with all in it, or a link to one, if it is there. It may contain the files of an isolated server.
pub fn remove_folder(folder: &Path) -> Result<()> {
    server_user::namespace::overriding_write_permissions(|| compute::files::remove(folder))?.context("remove a folder")
}

/// Makes a folder that only its user enters, unless it is there.
pub fn make_folder(folder: &Path) -> Result<()> {
    compute::files::make(folder).context("make a folder")
}

/// Writes a file of a folder that nothing reads yet. The caller syncs the folder when it is whole.
pub fn write_unsynced(path: &Path, bytes: &[u8]) -> Result<()> {
    std::fs::write(path, bytes).with_context(|| format!("write {}", path.display()))
}
