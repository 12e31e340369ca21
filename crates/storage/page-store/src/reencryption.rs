//! Removes outdated data from all files, after encryption was switched on or a key was rotated.
//!
//! Outdated layers are replaced by copies. The journal is *purged*: every file that existed when the key arrived is deleted, because
//! any of them may hold batches of removed segments, or remains of an earlier use. Last, the manifest records the key as completed.
//!
//! Invariants:
//! - Each step is an ordinary change of layers or a relocation, so a crash loses only the progress of the purge.
//! - A volume has no pending bytes only if its active key is completed and none of its layers is outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;

use encryption::{Assignments, KeyId, VolumeKeys};
use units::VolumeId;

use crate::error::ReadError;
use crate::journal_files::{self, REPAIRED};
use crate::layer::{self, Layer};
use crate::layer_change::LayerChange;
use crate::lock::locked;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;
use crate::upkeep::STEPS_PER_CHECK;

/// How far the store has encrypted one volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncryptionProgress {
    /// The store need not have a segment of it.
    pub volume: VolumeId,
    /// The key to which the numbers refer.
    pub active_key: KeyId,
    /// The size of the volume's layers and journal entries.
    pub total_bytes: u64,
    /// It is zero only if no file has outdated data of the volume.
    pub pending_bytes: u64,
    /// Why the store cannot continue.
    pub waiting_for: Option<String>,
}

/// How re-encryption shares the node with other work.
#[derive(Clone, Copy)]
pub struct Throttle<'a> {
    /// Returns the free space on the disk.
    pub free_bytes: &'a dyn Fn() -> std::io::Result<u64>,
    /// See [`PageStore::maintain`].
    pub pace: &'a dyn Fn(),
    /// See [`PageStore::maintain_amid`].
    pub give_way: &'a dyn Fn() -> bool,
}

impl Throttle<'_> {
    /// It never waits, and stops only when the disk refuses a write.
    pub const NONE: Throttle<'static> = Throttle {
        free_bytes: &|| Ok(u64::MAX),
        pace: &|| (),
        give_way: &|| false,
    };
}

/// An encrypted volume, with the segments that the store has of it.
struct Volume {
    id: VolumeId,
    keys: VolumeKeys,
    segments: Vec<Arc<SegmentStore>>,
}

/// Whether the segment has the layer, and would replace it by a copy with this key.
fn takes_copy(segment: &SegmentStore, layer: &Layer, key: Option<KeyId>) -> bool {
    let cipher = segment.keys.cipher();
    cipher.is_ok_and(|cipher| layer.has_outdated(|key| cipher.is_outdated(key)) && !cipher.is_outdated(key))
        && segment.layers().iter().any(|own| own.number == layer.number)
}

impl PageStore {
    /// One step of re-encryption: at most one journal file and one layer. `false` means that nothing can be done now.
    pub fn reencrypt(&self, throttle: Throttle<'_>) -> Result<bool, ReadError> {
        let volumes = self.encrypted_volumes();
        if volumes.is_empty() {
            return Ok(false);
        }
        let _alone = self.compaction.lock();
        let due = self.due_keys(&volumes);
        self.record_keys()?;
        // A layer that does not fit on the disk keeps neither the journal nor another volume from being completed.
        let steps = [
            self.purge_journal(&due, throttle),
            self.reencrypt_layer(&volumes, throttle),
            self.complete_keys(&volumes),
        ];
        match steps.contains(&Ok(true)) {
            true => Ok(true),
            false => steps.into_iter().find(Result::is_err).unwrap_or(Ok(false)),
        }
    }

    /// The progress with every encrypted volume of the keyring.
    pub fn encryption_progress(&self) -> Vec<EncryptionProgress> {
        let volumes = self.encrypted_volumes();
        volumes.iter().map(|volume| self.progress_of(volume)).collect()
    }

    fn progress_of(&self, volume: &Volume) -> EncryptionProgress {
        let active_key = volume.keys.active;
        let is_completed = self.manifest.lock().completed_keys.contains(&active_key);
        let purged_below = locked(&self.purges).get(&active_key).copied().unwrap_or(u64::MAX);
        let (mut total_bytes, mut pending_bytes, mut waiting_for) = (0, 0, None);
        for segment in &volume.segments {
            for (start, file) in &self.journal_files.lock().files {
                let bytes = file.held.get(&segment.id).map_or(0, |held| held.bytes);
                total_bytes += bytes;
                pending_bytes += if !is_completed && *start < purged_below {
                    bytes
                } else {
                    0
                };
            }
            for layer in segment.layers().iter() {
                total_bytes += layer.file_bytes;
                if layer.has_outdated(|key| volume.keys.is_outdated(key)) {
                    pending_bytes += layer.file_bytes;
                    waiting_for = waiting_for.or(layer
                        .is_sparse()
                        .then_some("a restore is still fetching data from its backup"));
                }
            }
            if !is_completed && segment.is_damaged() {
                waiting_for = Some("a damaged segment has to be repaired or replaced");
            }
        }
        // It is unknown how much of the volume is in spares and unnamed files.
        pending_bytes = pending_bytes.max((!is_completed).into());
        let mut locked = volume.segments.iter().filter_map(|segment| segment.keys.cipher().err());
        let missing = self.missing_volume_key(volume.id).or_else(|| locked.next());
        EncryptionProgress {
            volume: volume.id,
            active_key,
            total_bytes: total_bytes.max(pending_bytes),
            pending_bytes,
            waiting_for: missing
                .map(|missing| missing.to_string())
                .or(waiting_for.map(str::to_owned)),
        }
    }

    fn encrypted_volumes(&self) -> Vec<Volume> {
        let Assignments::Volumes(assigned) = self.config.keyring.assignments() else {
            return Vec::new();
        };
        let mut by_volume = BTreeMap::<_, Vec<_>>::new();
        for segment in self.all_segments() {
            by_volume.entry(segment.keys.volume).or_default().push(segment);
        }
        let volumes = assigned.into_iter().filter_map(|(id, keys)| {
            let segments = by_volume.remove(&id).unwrap_or_default();
            keys.map(|keys| Volume { id, keys, segments })
        });
        volumes.collect()
    }

    /// The active keys that are not completed, and that all segments of their volumes use for new data.
    fn due_keys(&self, volumes: &[Volume]) -> BTreeSet<KeyId> {
        let active = BTreeSet::from_iter(volumes.iter().map(|volume| volume.keys.active));
        let mut due = &active - &self.manifest.lock().completed_keys;
        for Volume { id, keys, segments } in volumes {
            let is_behind = |segment: &Arc<SegmentStore>| segment.keys.active() != Some(keys.active);
            if due.contains(&keys.active) && (self.missing_volume_key(*id).is_some() || segments.iter().any(is_behind))
            {
                due.remove(&keys.active);
            }
        }
        due
    }

    fn require_space(&self, bytes: u64, throttle: Throttle<'_>) -> Result<(), ReadError> {
        let needed = bytes + self.config.reencryption_reserve_bytes();
        match needed <= (throttle.free_bytes)().map_err(|error| ReadError::io(layer::FOLDER, &error))? {
            true => Ok(()),
            false => Err(ReadError::NeedsSpace(needed)),
        }
    }

    /// Whether the journal has only files that start at or above this offset.
    fn is_purged_below(&self, offset: u64) -> bool {
        self.journal_files
            .lock()
            .files
            .keys()
            .next()
            .is_some_and(|start| offset <= *start)
    }

    fn purge_journal(&self, due: &BTreeSet<KeyId>, throttle: Throttle<'_>) -> Result<bool, ReadError> {
        let _alone = self.recycling.lock();
        let mut purges = locked(&self.purges).clone();
        purges.retain(|key, _| due.contains(key));
        if purges.len() < due.len() {
            self.require_space(self.config.journal_file_bytes, throttle)?;
            let journal = self.journal.lock();
            // The next file may have been made of a spare already.
            let below = journal.next_start + 1;
            let discarded = self.reserve.discard_below(below);
            discarded.map_err(|error| ReadError::io(journal_files::FOLDER, &error))?;
            for key in due {
                purges.entry(*key).or_insert(below);
            }
        }
        let below = purges.values().max().copied();
        *locked(&self.purges) = purges;
        let Some(below) = below.filter(|below| !self.is_purged_below(*below) && self.status().closed.is_none()) else {
            return Ok(false);
        };
        self.require_space(self.config.journal_file_bytes, throttle)?;
        // Batches are copied only once if the journal's end has left the files that are deleted.
        self.journal.lock().leave_all_below(below)?;
        self.relocate_oldest()
    }

    /// Replaces the smallest outdated layer, in all segments that can share one copy.
    fn reencrypt_layer(&self, volumes: &[Volume], throttle: Throttle<'_>) -> Result<bool, ReadError> {
        let mut outdated = Vec::new();
        for segment in volumes.iter().flat_map(|volume| &volume.segments) {
            if let Ok(cipher) = segment.keys.cipher() {
                self.unlock(segment)?;
                let is_due =
                    |layer: &&Arc<Layer>| layer.is_whole() && layer.has_outdated(|key| cipher.is_outdated(key));
                outdated.extend(
                    segment
                        .layers()
                        .iter()
                        .filter(is_due)
                        .map(|layer| (layer.clone(), segment)),
                );
            }
        }
        let Some((old, _)) = outdated.iter().min_by_key(|(layer, _)| layer.file_bytes).cloned() else {
            return Ok(false);
        };
        let sharers = outdated.into_iter().filter(|(layer, _)| layer.number == old.number);
        let sharers = Vec::from_iter(sharers.map(|(_, segment)| segment));
        // Clones have the key of their source, but not the other way around.
        let takers_count = |key| sharers.iter().filter(|sharer| takes_copy(sharer, &old, key)).count();
        let owner = sharers.iter().max_by_key(|segment| takers_count(segment.keys.active()));
        self.replace_by_copy(owner.expect("a segment has the layer"), &old, throttle)
            .map(|()| true)
    }

    fn replace_by_copy(&self, owner: &SegmentStore, old: &Arc<Layer>, throttle: Throttle<'_>) -> Result<(), ReadError> {
        self.require_space(old.file_bytes, throttle)?;
        let writer = self.layer_writer(owner)?;
        let (key, mut blocks) = (writer.cipher.active(), 0u32);
        let copied = writer.copy(old, |written| {
            (throttle.pace)();
            blocks += 1;
            if !blocks.is_multiple_of(STEPS_PER_CHECK) {
                return Ok(());
            }
            self.prepare_journal(throttle.pace);
            self.interrupt_compaction(throttle.pace, throttle.give_way);
            // Other nodes may be using the same disk.
            self.require_space(old.file_bytes.saturating_sub(written), throttle)
        });
        let new = Arc::new(self.noting_loss(owner, copied)?);
        self.counters.reencrypted(&new);
        // Segments may have taken or given up the layer during the copy.
        let mut manifest = self.manifest.lock();
        let segments = self.all_segments();
        let takers = segments.iter().filter(|segment| takes_copy(segment, old, key));
        let changes =
            Vec::from_iter(takers.map(|segment| LayerChange::of(segment, slice::from_ref(old), [new.clone()])));
        if changes.is_empty() {
            new.make_obsolete();
        }
        self.commit_layers(&mut manifest, &changes)
    }

    /// Records the keys whose volumes have no outdated data left.
    fn complete_keys(&self, volumes: &[Volume]) -> Result<bool, ReadError> {
        let mut purged = locked(&self.purges).clone();
        purged.retain(|_, below| self.is_purged_below(*below));
        if purged.is_empty() {
            return Ok(false);
        }
        // No memtable is being written, so every other new file belongs to a copy or a repair.
        let _alone = self.writing.lock();
        let mut accounted = self.cancel_outdated_copies();
        let mut manifest = self.manifest.lock();
        for Volume { id, keys, .. } in volumes {
            let is_pending = |segment: &Arc<SegmentStore>| {
                let (open, named) = (segment.layers(), manifest.segments.get(&segment.id));
                named.is_some_and(|named| open.len() < named.layers.len())
                    || open.iter().any(|layer| layer.has_outdated(|key| keys.is_outdated(key)))
            };
            if purged.contains_key(&keys.active)
                && self
                    .all_segments()
                    .iter()
                    .filter(|segment| segment.keys.volume == *id)
                    .any(is_pending)
            {
                purged.remove(&keys.active);
            }
        }
        if purged.is_empty() {
            return Ok(false);
        }
        let io = |error: std::io::Error| ReadError::io(layer::FOLDER, &error);
        let orphans = &*locked(&self.unopened_layers) - &manifest.layers();
        for orphan in orphans {
            // After a failed replacement, the manifest on the disk may still name the layer.
            self.change_manifest(&mut manifest, |_| ())?;
            self.disk.remove(&layer::file_name(orphan)).map_err(io)?;
            locked(&self.unopened_layers).remove(&orphan);
        }
        let live = manifest.segments.iter().filter(|(id, _)| self.segment(**id).is_ok());
        accounted.extend(live.flat_map(|(_, named)| &named.layers));
        // Any other file belongs to a removed segment, a repair, or a reader of a replaced layer, and will be deleted.
        let files = self.disk.list(layer::FOLDER).map_err(io)?;
        if files
            .iter()
            .filter_map(|name| name.parse().ok())
            .any(|number: u64| !accounted.contains(&number))
        {
            return Ok(false);
        }
        self.disk
            .remove(REPAIRED)
            .map_err(|error| ReadError::io(REPAIRED, &error))?;
        for folder in [layer::FOLDER, journal_files::FOLDER] {
            self.disk
                .sync_names(folder)
                .map_err(|error| ReadError::io(folder, &error))?;
        }
        self.change_manifest(&mut manifest, |next| {
            next.completed_keys
                .retain(|key| volumes.iter().any(|volume| volume.keys.active == *key));
            next.completed_keys.extend(purged.keys());
        })?;
        locked(&self.purges).retain(|key, _| !purged.contains_key(key));
        Ok(true)
    }

    /// Cancels the copies from peers that began with an outdated key, because they may never end. Returns the unfinished layers of the others.
    fn cancel_outdated_copies(&self) -> BTreeSet<u64> {
        let mut unfinished = BTreeSet::new();
        for segment in self.all_segments() {
            let mut incoming = segment.incoming.lock();
            let active = segment.keys.active();
            if incoming
                .writers
                .iter()
                .flatten()
                .any(|writer| writer.cipher.active() != active)
            {
                incoming.writers.clear();
                incoming.is_cancelled = true;
            }
            unfinished.extend(incoming.writers.iter().flatten().map(|writer| writer.number));
        }
        unfinished
    }
}
