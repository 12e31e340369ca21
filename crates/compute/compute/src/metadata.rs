//! The metadata store, as the holder of an epoch changes the volume's descriptor in it.

use std::cell::Cell;
use std::time::Duration;

use metadata_store::{Client, ControlError};
use units::Epoch;
use volume::VolumeDescriptor;

/// How soon a store that did not say what became of a swap is asked again.
const PAUSE: Duration = Duration::from_millis(100);

/// One writer epoch's hold on the volume's descriptor. The recovery and the holder ask for one swap at a time.
pub(crate) struct Metadata {
    control: Client,
    epoch: Epoch,
    revision: Cell<u64>,
}

impl Metadata {
    /// With the revision that the epoch was taken at.
    pub(crate) fn new(control: &Client, epoch: Epoch, revision: u64) -> Metadata {
        Metadata {
            control: control.clone(),
            epoch,
            revision: Cell::new(revision),
        }
    }

    /// Makes `next` the descriptor. `false`: another instance has taken an epoch, and nothing was changed. Waits for a store that is away.
    pub(crate) async fn swap(&self, next: &VolumeDescriptor) -> bool {
        let revision = self.revision_after(next).await;
        revision.inspect(|revision| self.revision.set(*revision)).is_some()
    }

    /// The descriptor's revision after the change. If the store does not say, it is read again before anything else happens.
    async fn revision_after(&self, next: &VolumeDescriptor) -> Option<u64> {
        let (epoch, revision, text) = (self.epoch.raw(), self.revision.get(), next.to_text());
        let ask = async || self.control.compare_and_swap(epoch, revision, text.clone()).await;
        match ask().await {
            Ok(volume) => return Some(volume.revision),
            Err(ControlError::Refused(_)) => return None,
            Err(error) => tracing::warn!(%error, "record.swap: the outcome is unknown, the record is read again"),
        }
        loop {
            match self.control.read().await {
                Ok(volume) if volume.epoch == epoch && volume.descriptor.as_deref() == Some(&text) => {
                    return Some(volume.revision);
                }
                Ok(volume) if volume.epoch != epoch || volume.revision != revision => return None,
                Ok(_) => match ask().await {
                    Ok(volume) => return Some(volume.revision),
                    // Perhaps by what was asked for before: the descriptor tells.
                    Err(ControlError::Refused(_)) => {}
                    Err(error) => tracing::debug!(%error, "record.swap"),
                },
                Err(error) => tracing::debug!(%error, "record.read"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests;
