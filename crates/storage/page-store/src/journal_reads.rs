//! Reading batches back from the journal.

use std::ops::Range;

use bytes::Bytes;
use units::{Position, SegmentId};
use wire_format::EncodedBatch;

use crate::cipher::Cipher;
use crate::error::ReadError;
use crate::journal_batch::StoredBatch;
use crate::journal_entry::{ENTRY_HEADER_BYTES, Entry, is_encrypted};
use crate::store::PageStore;

impl PageStore {
    /// Batches in the order of `positions`, until they come to `bytes_max`. One that was recycled meanwhile ends them, too:
    /// what follows it would leave a hole.
    pub fn read_batches(
        &self,
        segment: SegmentId,
        positions: &[Position],
        bytes_max: usize,
    ) -> Result<Vec<EncodedBatch>, ReadError> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        for position in positions {
            if bytes_max <= bytes {
                break;
            }
            let Some(batch) = self.read_batch(segment, *position)? else {
                break;
            };
            bytes += batch.size();
            batches.push(batch);
        }
        Ok(batches)
    }

    /// The bytes of a batch that the journal still holds.
    pub fn read_batch(&self, id: SegmentId, position: Position) -> Result<Option<EncodedBatch>, ReadError> {
        let find = || {
            let files = self.journal_files.lock();
            let location = files.location(id, position)?;
            Some((files.place(location.offset)?, location))
        };
        while let Some(((file, at), location)) = find() {
            let cipher = match is_encrypted(location.kind) {
                true => self.segment(id)?.keys.cipher()?,
                false => Cipher::default(),
            };
            let mut buffer = vec![0; location.bytes as usize];
            let read = self.disk.read_at(&file, at, &mut buffer);
            // The batch may have been relocated meanwhile, or its file recycled.
            if find().is_none_or(|(_, current)| current != location) {
                continue;
            }
            read.map_err(|error| ReadError::io(&file, &error))?;
            let batch = StoredBatch::open(location.kind, buffer.into(), (id, position), &cipher);
            return batch.map(Some).map_err(|what| {
                let error = ReadError::corrupt(&file, &what);
                // An opener must not count on log that this copy holds, but cannot give.
                self.note_journal_loss(location.offset - at, self.segment(id).ok().as_slice(), &error);
                error
            });
        }
        Ok(None)
    }

    /// The places of the encrypted entries in a file's bytes that fail authentication. Segments without their keys are left out.
    pub(crate) fn unauthentic_entries(&self, start: u64, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut encrypted = Vec::new();
        if let Some(file) = self.journal_files.lock().files.get(&start) {
            let all = file.locations.iter().map(|(name, location)| (*name, *location));
            encrypted.extend(all.filter(|(_, location)| is_encrypted(location.kind)));
        }
        let failed = encrypted.into_iter().filter_map(|(name @ (segment, _), location)| {
            let cipher = self.segment(segment).ok()?.keys.cipher().ok()?;
            let at = (location.offset - start) as usize;
            let place = at - ENTRY_HEADER_BYTES..at + location.bytes as usize;
            let entry = Entry::decode(bytes.get(..place.end)?, start, place.start);
            let is_authentic = entry.is_some_and(|entry| {
                (entry.kind, entry.segment) == (location.kind, segment)
                    && StoredBatch::open(entry.kind, Bytes::copy_from_slice(entry.payload), name, &cipher).is_ok()
            });
            (!is_authentic).then_some(place)
        });
        failed.collect()
    }
}
