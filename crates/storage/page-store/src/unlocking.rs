//! What happens before a segment's keys are first used.
//!
//! A store opens without any key. A segment that needs one is *locked* until it arrives: nothing of the segment is read, indexed,
//! compacted or appended. Unlocking authenticates the indexes of its layers, and decrypts the batches that are in no layer.
//!
//! Invariant: the manifest names a segment's key before the segment's data is encrypted with it.

use encryption::KeyUnavailable;
use units::{SegmentId, VolumeId};

use crate::cipher::Cipher;
use crate::error::ReadError;
use crate::lock::locked;
use crate::loss::Loss;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

impl PageStore {
    /// Why a segment cannot be used yet. Once this returns `None` for a segment, it does so until the store is closed.
    pub fn missing_key(&self, segment: SegmentId) -> Option<KeyUnavailable> {
        self.segment(segment).ok()?.keys.cipher().err()
    }

    /// Why a new segment of this volume could not be used yet.
    pub fn missing_volume_key(&self, volume: VolumeId) -> Option<KeyUnavailable> {
        Cipher::of(&self.config.keyring, volume).err()
    }

    /// The keys for a segment's new data.
    pub(crate) fn writing_cipher(&self, segment: &SegmentStore) -> Result<Cipher, ReadError> {
        let cipher = segment.keys.cipher()?;
        if segment.keys.unrecorded().is_some() {
            self.record_keys()?;
        }
        Ok(cipher)
    }

    /// Writes the new keys of all segments to the manifest at once.
    pub(crate) fn record_keys(&self) -> Result<(), ReadError> {
        let mut manifest = self.manifest.lock();
        let segments = self.all_segments();
        let new = Vec::from_iter(
            segments
                .iter()
                .filter_map(|segment| Some((segment, segment.keys.unrecorded()?))),
        );
        if !new.is_empty() {
            self.change_manifest(&mut manifest, |next| {
                for (segment, key) in &new {
                    next.segments.entry(segment.id).or_default().key = Some(*key);
                }
            })?;
        }
        new.iter().for_each(|(segment, key)| segment.keys.note_recorded(*key));
        Ok(())
    }

    /// As [`PageStore::unlock`], for background work, which skips a segment whose keys are missing.
    pub(crate) fn try_unlock(&self, segment: &SegmentStore) -> Result<bool, ReadError> {
        match self.unlock(segment) {
            Err(ReadError::Key(_)) => Ok(false),
            unlocked => unlocked.map(|()| true),
        }
    }

    /// Unlocks a segment if it is still locked. Data that fails authentication leaves the segment unlocked but damaged.
    pub(crate) fn unlock(&self, segment: &SegmentStore) -> Result<(), ReadError> {
        let mut indexed = segment.indexed();
        let Some(unread) = &indexed.unread else {
            return Ok(());
        };
        let (cipher, layers) = (segment.keys.cipher()?, segment.layers());
        for layer in layers.iter() {
            if let Err(error) = layer.authenticate(&cipher)
                && !self.note_loss(segment, &layers, &error)
            {
                return Err(error);
            }
        }
        let mut batches = Vec::new();
        // A tail reads its batches from the journal when it needs them.
        for (offset, position) in unread.iter().filter(|_| !segment.is_tail()) {
            match self.read_batch(segment.id, *position) {
                Ok(batch) => batches.extend(batch.map(|batch| (*offset, batch))),
                // As with a wrong checksum at the start, it is unknown what the segment has acknowledged.
                Err(error @ (ReadError::Corrupt { .. } | ReadError::Missing { .. })) => {
                    self.note_damage(segment, &error, |damage| damage.at_start = Loss::Log);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        for (offset, batch) in batches {
            segment.add_arrival(offset, batch.batch().clone());
        }
        // New batches may have arrived since the keys did.
        locked(&segment.arrivals).sort_by_key(|(offset, _)| *offset);
        indexed.unread = None;
        Ok(())
    }
}
