//! What the journal thread shares with the streams to other regions.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use node_core::subscriber::spared_above;
use tokio::sync::watch;
use units::{Lsn, VolumeId};
use wire_format::stream::Window;

#[derive(Default)]
pub(crate) struct Subscribers {
    group_commits: watch::Sender<()>,
    /// The latest window of each stream, by the number of its connection. No other lock is taken while this one is held.
    windows: Mutex<BTreeMap<u64, (VolumeId, Window)>>,
}

impl Subscribers {
    /// Wakes the streams that wait for batches, if there are any.
    pub(crate) fn note_group_commit(&self) {
        if !self.group_commits.is_closed() {
            self.group_commits.send_replace(());
        }
    }

    pub(crate) fn group_commits(&self) -> watch::Receiver<()> {
        self.group_commits.subscribe()
    }

    pub(crate) fn note_window(&self, connection: u64, volume: VolumeId, window: Window) {
        self.windows().insert(connection, (volume, window));
    }

    pub(crate) fn remove(&self, connection: u64) {
        self.windows().remove(&connection);
    }

    /// See [`spared_above`].
    pub(crate) fn spared_above(&self, lag_bytes_max: u64) -> BTreeMap<VolumeId, Lsn> {
        spared_above(&Vec::from_iter(self.windows().values().copied()), lag_bytes_max)
    }

    fn windows(&self) -> MutexGuard<'_, BTreeMap<u64, (VolumeId, Window)>> {
        self.windows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
