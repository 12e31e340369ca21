//! The secrets that a server shares with its cluster's other instances.

use std::{fmt, io};

/// Where a cluster keeps them.
pub trait Secrets: fmt::Debug + Send + Sync {
    /// Stores a file for all hosts, at this path in the cluster's directory. One that exists stays as it is.
    fn create(&self, name: &str, content: &[u8]) -> io::Result<()>;
}
