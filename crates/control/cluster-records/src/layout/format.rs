//! What the format version in a cluster's file says about its directory.

use super::{Cluster, ENCRYPTED_FORMAT_VERSION, FORMAT_VERSION};

/// What [`ENCRYPTED_FORMAT_VERSION`] was beside version 6.
const EARLIER_ENCRYPTED_FORMAT_VERSION: u32 = 7;

impl Cluster {
    /// Whether `up` of this build has seen it: else its daemons are still to be those of an earlier one.
    pub fn is_current(&self) -> bool {
        FORMAT_VERSION <= self.format_version
    }

    /// For the top directory: whether any of its clusters is or was encrypted.
    pub fn uses_encryption(&self) -> bool {
        [EARLIER_ENCRYPTED_FORMAT_VERSION, ENCRYPTED_FORMAT_VERSION].contains(&self.format_version)
    }

    /// Takes this build's format, after which earlier builds refuse the directory.
    pub fn raise_format(&mut self) {
        self.format_version = match self.uses_encryption() {
            true => ENCRYPTED_FORMAT_VERSION,
            false => FORMAT_VERSION,
        };
    }

    /// Whether it knows its place and marks what is being written, as it does from version 3 on.
    pub fn is_movable(&self) -> bool {
        3 <= self.format_version
    }
}
