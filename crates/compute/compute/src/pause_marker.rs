//! The empty file `DIR/run/NAME.auto-paused`, which exists while an instance is paused.
//!
//! The periodic tasks of other processes test it, because a status request would wake the instance process. It only decides how often
//! they run: a process that was killed leaves it behind until its next start.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The marker of one instance.
#[derive(Clone, Debug)]
pub struct PauseMarker(PathBuf);

impl PauseMarker {
    /// The marker of the instance with this status socket.
    pub fn beside(status_socket: &Path) -> PauseMarker {
        PauseMarker(status_socket.with_extension("auto-paused"))
    }

    /// Whether the file exists.
    pub fn is_set(&self) -> bool {
        self.0.exists()
    }

    /// Creates or removes the file. A failure, such as a full disk, is logged and prevents neither a pause nor a resume.
    pub fn set(&self, is_paused: bool) {
        let outcome = match is_paused {
            true => std::fs::write(&self.0, ""),
            false => std::fs::remove_file(&self.0),
        };
        if let Some(error) = outcome
            .err()
            .filter(|error| is_paused || error.kind() != ErrorKind::NotFound)
        {
            tracing::warn!(is_paused, %error, "pause.mark");
        }
    }
}
