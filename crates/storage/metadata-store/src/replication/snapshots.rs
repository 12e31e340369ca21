//! The copy of the whole store that every host keeps, from which a lost store is recovered.

use std::path::Path;
use std::sync::Weak;
use std::time::{Duration, Instant};

use super::files;
use super::host::Host;
use crate::connection::Connection;
use crate::error::StoreError;
use crate::kv::{Snapshot, Store};

/// How soon a change reaches the snapshot of a small store.
const INTERVAL: Duration = Duration::from_secs(2);
/// For a large store, the pause is this many times as long as the last snapshot took.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Saves the store whenever it has changed, until the host is dropped. `socket` is that of the own process.
pub(crate) fn run(host: &Weak<Host>, socket: &Path) {
    let (store, mut saved) = (Connection::without_file(socket).recent().raw(), 0);
    while let Some(host) = host.upgrade() {
        let (latest, path) = (
            host.known().current().map(|(_, report)| report.revision).max(),
            host.files.snapshot(),
        );
        drop(host);
        let (began, mut pause) = (Instant::now(), INTERVAL);
        if Some(saved) < latest {
            match store
                .read("")
                .and_then(|content| files::save(&path, &content).map(|()| content.revision))
            {
                Ok(revision) => (saved, pause) = (revision, began.elapsed() * PAUSE_FACTOR),
                Err(error) if error.is_unavailable() => tracing::debug!(%error, "metadata.snapshot"),
                Err(error) => {
                    tracing::warn!(%error, "metadata.snapshot");
                    pause = PAUSE_MAX;
                }
            }
        }
        std::thread::sleep(pause.clamp(INTERVAL, PAUSE_MAX));
    }
}

/// The latest content that this host has in its file, its member or its snapshot. It fails only if none of them can be read.
pub(crate) fn latest(host: &Host) -> Result<Option<Snapshot>, StoreError> {
    let in_file = host.file().as_ref().map(|file| file.read(""));
    let etcd = host.known().etcd.clone();
    let sources = [
        in_file,
        etcd.map(|etcd| etcd.read_local()),
        files::load(&host.files.snapshot()).transpose(),
    ];
    let revision = |source: &Result<Snapshot, StoreError>| {
        let source = source
            .as_ref()
            .inspect_err(|error| tracing::warn!(%error, "metadata.export"));
        source.ok().map(|content| content.revision)
    };
    sources.into_iter().flatten().max_by_key(revision).transpose()
}
