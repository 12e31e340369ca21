//! Inspects this instance's own server, and holds its logins.
//!
//! The proxy has a shared lock on the instance's folder while it has a connection that would not survive the server: a login, or a
//! session that it cannot keep. The exclusive lock therefore proves that there is none, and makes the proxy hold new clients.

use std::fs::{File, TryLockError};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::activity::{Activity, Hold, Inspection, Inspector};

/// A server that takes longer keeps the cluster awake.
pub(super) const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct LocalServer {
    folder: PathBuf,
    /// The lock limits a server that hangs to one waiting thread.
    inspector: Arc<Mutex<Box<dyn Inspector>>>,
}

impl LocalServer {
    pub(super) fn new(folder: PathBuf, inspector: Box<dyn Inspector>) -> LocalServer {
        LocalServer {
            folder,
            inspector: Arc::new(Mutex::new(inspector)),
        }
    }

    /// A failure is an obstacle. Cancel-safe.
    pub(super) async fn inspect(&self, inspection: Inspection) -> (Activity, Option<Hold>) {
        let inspected = timeout(INSPECTION_TIMEOUT, self.try_inspect(inspection)).await;
        inspected
            .map_err(io::Error::from)
            .flatten()
            .unwrap_or_else(|error| (failed(&error), None))
    }

    async fn try_inspect(&self, inspection: Inspection) -> io::Result<(Activity, Option<Hold>)> {
        let mut inspector = self.inspector.clone().lock_owned().await;
        let folder = File::open(&self.folder)?;
        match (inspection == Inspection::Hold).then(|| folder.try_lock()) {
            Some(Err(TryLockError::WouldBlock)) => {
                return Ok((Activity::of_obstacles(vec!["logins in progress".to_owned()]), None));
            }
            Some(Err(TryLockError::Error(error))) => return Err(error),
            Some(Ok(())) | None => {}
        }
        let (activity, sessions) = tokio::task::spawn_blocking(move || inspector.inspect(inspection)).await??;
        let is_held = inspection == Inspection::Hold && activity.obstacles.is_empty();
        Ok((activity, is_held.then(|| Box::new((sessions, folder)) as Hold)))
    }
}

pub(super) fn failed(error: &io::Error) -> Activity {
    Activity::of_obstacles(vec![format!("a failed activity check ({error})")])
}
