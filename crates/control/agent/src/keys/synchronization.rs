//! Merges the key file with the metadata store after each change of the store. Without encryption, the thread sleeps.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use daemon_clients::keys::store;
use metadata_store::{Connection, Store};

use super::holder::Holder;
use super::unwrapping;

/// Everything is merged again after this time, because a store that was replaced may have lower revisions.
const INTERVAL: Duration = Duration::from_secs(30);
/// The pause between two merges, which limits the work during a burst of commits.
const PAUSE: Duration = Duration::from_millis(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn start(holder: Arc<Holder>) -> Result<()> {
    std::thread::Builder::new()
        .name("keys-store".to_owned())
        .spawn(move || {
            while holder
                .wait(INTERVAL, |state| state.view.file.is_some())
                .view
                .file
                .is_none()
            {}
            // The control process starts after the agent, so the first failure is expected.
            let (mut last_error, mut is_starting) = (None, true);
            loop {
                let waited = once(&holder).and_then(|revision| Ok(connect(&holder).wait("", revision, INTERVAL)?));
                let error = waited.err().map(|error| format!("{error:#}"));
                if let Some(text) = &error {
                    holder.forget_descriptors();
                    if error != last_error && !is_starting {
                        tracing::warn!("keys.synchronize: {text}");
                    }
                }
                std::thread::sleep(error.as_ref().map_or(PAUSE, |_| RETRY_PAUSE));
                (last_error, is_starting) = (error, false);
            }
        })?;
    Ok(())
}

/// Merges now, and returns the store's revision. It creates the key file if there is none.
pub(crate) fn once(holder: &Arc<Holder>) -> Result<u64> {
    let revision =
        holder.change_file(|file, lister| store::synchronize(&holder.home, &connect(holder), lister, file))?;
    unwrapping::start_missing(holder);
    Ok(revision)
}

/// Opening the store's file would delay a control process that is starting.
fn connect(holder: &Holder) -> Connection {
    Connection::without_file(&holder.home.control_socket())
}
