//! The capacity that the agent has assigned to a serverless instance: a number of bytes in `DIR/run/NAME.capacity`.
//!
//! The file outlives both processes, so an instance keeps its size while the agent is down.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The file of one instance. An instance of a fixed size has none.
#[derive(Clone, Debug)]
pub struct CapacityFile(PathBuf);

impl CapacityFile {
    /// The file of the instance with this status socket.
    pub fn beside(status_socket: &Path) -> CapacityFile {
        CapacityFile(status_socket.with_extension("capacity"))
    }

    /// The memory from which the server's buffers and caches are sized.
    pub fn read(&self) -> io::Result<Option<u64>> {
        match std::fs::read_to_string(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            // The file is not synced, so a loss of power may leave it empty.
            text => Ok(text?.trim().parse().ok()),
        }
    }

    /// Replaces the file atomically, or removes it.
    pub fn write(&self, bytes: Option<u64>) -> io::Result<()> {
        let Some(bytes) = bytes else {
            return match std::fs::remove_file(&self.0) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed,
            };
        };
        let next = self.0.with_extension("next-capacity");
        std::fs::write(&next, format!("{bytes}\n"))?;
        std::fs::rename(next, &self.0)
    }
}
