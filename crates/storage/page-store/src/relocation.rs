//! Frees the oldest file of the journal by copying the batches that are still needed to the journal's end.
//!
//! This removes outdated data from the journal without waiting for any peer, and keeps a locked segment from pinning the journal.
//!
//! Invariants:
//! - A relocated batch keeps its original offset for every purpose but reading it. It is not indexed again.
//! - The copies are durable, and a later entry says so, before the file is given up.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use units::{Position, SegmentId};

use crate::error::ReadError;
use crate::journal::NO_SEGMENT;
use crate::journal_batch::StoredBatch;
use crate::journal_entry::{ENTRY_HEADER_BYTES, EncodedEntry, Entry, KIND_FILLER, Meaning};
use crate::journal_files::{JournalFile, Location, file_name};
use crate::journal_repair::read_what_is_there;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;
use crate::upkeep::released;

/// The bytes that are appended at once. A commit waits for one such write at most.
const APPEND_BYTES: usize = 256 << 10;

/// A batch that has to stay in the journal.
struct Needed {
    name: (SegmentId, Position),
    location: Location,
    has_pieces: bool,
}

impl PageStore {
    /// Frees the oldest file if the journal is too long and only locked segments need the file.
    pub(crate) fn relocate_locked(&self, segments: &[Arc<SegmentStore>]) -> Result<bool, ReadError> {
        if self.journal_bytes() < self.config.journal_retained_bytes_max {
            return Ok(false);
        }
        let (usable, locked): (Vec<_>, Vec<_>) = segments
            .iter()
            .cloned()
            .partition(|segment| segment.keys.cipher().is_ok());
        if locked.is_empty() {
            return Ok(false);
        }
        let (released, locked) = (
            released(&usable),
            BTreeSet::from_iter(locked.iter().map(|segment| segment.id)),
        );
        let is_due = {
            let (manifest, files) = (self.manifest.lock(), self.journal_files.lock());
            let held = files.files.values().flat_map(|file| &file.held);
            let locked_bytes: u64 = held
                .filter(|(id, _)| locked.contains(id))
                .map(|(_, held)| held.bytes)
                .sum();
            let is_needed = |(id, held)| released.get(id).is_some_and(|released| released.needs(held, &manifest));
            // A journal that consists mostly of such batches would be copied over and over.
            2 * (locked_bytes + self.config.journal_file_bytes) <= files.bytes()
                && files
                    .oldest()
                    .is_some_and(|(_, oldest)| !oldest.held.iter().any(is_needed))
        };
        Ok(is_due && self.relocate_oldest()?)
    }

    /// Frees the oldest file, and re-encrypts its outdated batches on the way. `false` means that the journal is closed or the file
    /// is being repaired. The caller holds the `recycling` lock.
    pub(crate) fn relocate_oldest(&self) -> Result<bool, ReadError> {
        let start = {
            let files = self.journal_files.lock();
            files.files.keys().next().copied().filter(|_| files.closed.is_none())
        };
        let Some(start) = start.filter(|start| !self.corrupted_journal_files().contains(start)) else {
            return Ok(false);
        };
        self.journal.lock().leave(start)?;
        let file = self.journal_file(start).expect("no file is given up without the lock");
        let segments = self.all_segments();
        let needed = self.needed_batches(&file, &segments);
        let length = if needed.is_empty() { 0 } else { file.bytes as usize };
        let bytes = read_what_is_there(&*self.disk, &file_name(start), length)?;
        let (mut entries, mut entries_bytes) = (Vec::new(), 0);
        for batch in &needed {
            let Ok(segment) = self.segment(batch.name.0) else {
                continue;
            };
            entries.push(self.relocated(&segment, batch, start, &bytes)?);
            entries_bytes += batch.location.bytes as usize;
            if APPEND_BYTES <= entries_bytes {
                self.append_durably(&std::mem::take(&mut entries))?;
                entries_bytes = 0;
            }
        }
        self.append_durably(&entries)?;
        // Damage to the last entries of the journal would pass for a torn end.
        self.append_durably(&[EncodedEntry::new(
            NO_SEGMENT,
            (KIND_FILLER, Bytes::new()),
            Meaning::Filler,
        )])?;
        self.give_up_file(start, &segments).map(|()| true)
    }

    /// The batches of the file that are needed and are in no later file, in their order of arrival.
    fn needed_batches(&self, file: &JournalFile, segments: &[Arc<SegmentStore>]) -> Vec<Needed> {
        let (released, manifest) = (released(segments), self.manifest.lock().clone());
        let mut needed = Vec::new();
        for (&(segment, position), &location) in &file.locations {
            let held = file.held_alone(segment, position, &location);
            if released
                .get(&segment)
                .is_some_and(|released| released.needs(&held, &manifest))
                && self.journal_files.lock().location(segment, position) == Some(location)
            {
                needed.push(Needed {
                    name: (segment, position),
                    location,
                    has_pieces: held.has_pieces,
                });
            }
        }
        needed.sort_unstable_by_key(|batch| batch.location.arrival);
        needed
    }

    /// The new entry for a batch in the bytes of the file that begins at `start`.
    fn relocated(
        &self,
        segment: &Arc<SegmentStore>,
        batch: &Needed,
        start: u64,
        file: &[u8],
    ) -> Result<EncodedEntry, ReadError> {
        let Location {
            offset, kind, arrival, ..
        } = batch.location;
        let lost = |what: String| {
            let error = ReadError::corrupt(&file_name(start), &what);
            self.note_journal_loss(start, std::slice::from_ref(segment), &error);
            error
        };
        let at = (offset - start) as usize - ENTRY_HEADER_BYTES;
        let entry = Entry::decode(file, start, at).ok_or_else(|| lost(format!("the entry at {at} is invalid")))?;
        let payload = Bytes::copy_from_slice(entry.payload);
        let mut stored = StoredBatch::parse(kind, payload.clone()).map_err(|error| lost(error.to_string()))?;
        if segment
            .keys
            .cipher()
            .is_ok_and(|cipher| cipher.is_outdated(stored.key()))
        {
            let cipher = self.writing_cipher(segment)?;
            let decrypted = StoredBatch::open(kind, payload, batch.name, &cipher).map_err(lost)?;
            stored = StoredBatch::new(segment.id, &decrypted, &cipher);
        }
        stored.relocated_from = Some(arrival);
        let meaning = Meaning::Relocated {
            position: batch.name.1,
            arrival,
            has_pieces: batch.has_pieces,
        };
        Ok(EncodedEntry::new(segment.id, stored.encode(), meaning))
    }

    fn append_durably(&self, entries: &[EncodedEntry]) -> Result<(), ReadError> {
        if !entries.is_empty() {
            self.journal.lock().append(entries)?;
            self.counters
                .relocated(entries.iter().map(|entry| entry.payload.len() as u64).sum());
        }
        self.sync()?;
        self.prepare_journal(&|| ());
        Ok(())
    }
}
