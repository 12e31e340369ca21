//! Keeps an instance from pausing while a connection would not survive that: a login, or a session that the proxy cannot keep.
//!
//! The proxy has a shared lock on the instance's folder for as long as it has such a connection. The instance process takes the
//! exclusive lock before it stops its server, and new clients are then held as if there were no server.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use crate::lock::locked;

/// The instance does not pause until every clone is dropped.
pub(crate) type AwakeLock = Arc<File>;

/// The connections to one instance share one file descriptor.
#[derive(Default)]
pub(crate) struct AwakeLocks(Mutex<HashMap<PathBuf, Weak<File>>>);

impl AwakeLocks {
    /// Fails if the instance with this folder is pausing.
    pub(crate) fn acquire(&self, folder: PathBuf) -> io::Result<AwakeLock> {
        let mut locks = locked(&self.0);
        if let Some(lock) = locks.get(&folder).and_then(Weak::upgrade) {
            return Ok(lock);
        }
        let lock = Arc::new(File::open(&folder)?);
        lock.try_lock_shared()?;
        locks.retain(|_, other| 0 < other.strong_count());
        locks.insert(folder, Arc::downgrade(&lock));
        Ok(lock)
    }
}
