//! What is different for a tail: it keeps log, as it came, until nobody wants it any more.
//!
//! That is in the journal, and nowhere else: as long as every full copy of its group keeps up, the journal's files go before anybody
//! looks into them again. Only what the journal has no room for, or a copy that lags asks for, is read from there and indexed,
//! and written out as layers that are never materialized. Those go as a whole.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use units::Position;

use crate::error::ReadError;
use crate::journal_files::has_pieces;
use crate::layer::Layer;
use crate::segment_store::SegmentStore;
use crate::store::{MEMTABLES_OVERRUN, PageStore};

impl SegmentStore {
    /// Whether it keeps log only.
    pub(crate) fn is_tail(&self) -> bool {
        self.with_horizon(|horizon| horizon.is_some_and(|horizon| horizon.discarded.is_some()))
    }
}

/// A batch in the journal.
struct Journaled {
    offset: u64,
    position: Position,
    /// Whether it may have a piece of a record that others have the rest of.
    may_have_pieces: bool,
}

impl PageStore {
    /// Indexes all that a tail has in the journal alone. No more of it is in memory at once than of memtables that wait to be written.
    pub(crate) fn index_whole_tail(&self, tail: &SegmentStore) -> Result<(), ReadError> {
        let end = self.handed_over.load(Ordering::Acquire);
        while !self.index_tail(tail, end, MEMTABLES_OVERRUN * self.config.memtable_bytes_max)? {
            let _alone = self.writing.lock();
            self.write_memtable(tail, &|| ())?;
        }
        Ok(())
    }

    /// Indexes what a tail has in the journal alone: below the offset `end`, and on from there as far as a record goes that began
    /// before. `false`: its memtables have come to `bytes_max` earlier.
    pub(crate) fn index_tail(&self, tail: &SegmentStore, end: u64, bytes_max: usize) -> Result<bool, ReadError> {
        let mut indexed = tail.indexed();
        // Before it is known how far the journal was handed over: that has everything that the horizon covers.
        let Some(horizon) = tail.horizon().filter(|_| tail.keys.cipher().is_ok()) else {
            return Ok(true);
        };
        let handed_over = self.handed_over.load(Ordering::Acquire);
        let mut through = handed_over;
        for journaled in self.journaled(tail, indexed.looked_through..handed_over) {
            if end <= journaled.offset && !indexed.has_record_from_before(end) {
                through = journaled.offset;
                break;
            }
            let is_discarded = horizon.has_discarded(journaled.position);
            if is_discarded && !journaled.may_have_pieces {
                continue;
            }
            if bytes_max <= tail.memtable_bytes() {
                return Ok(false);
            }
            // A file that was given up meanwhile had nothing that is wanted.
            let Some(batch) = self.read_batch(tail.id, journaled.position)? else {
                continue;
            };
            if !is_discarded || has_pieces(batch.batch()) {
                let arrived = (journaled.offset, batch.batch().clone());
                tail.index(&mut indexed, &[arrived], journaled.offset + 1, None);
            }
        }
        let covered = (through == handed_over).then_some(horizon);
        tail.index(&mut indexed, &[], through, covered);
        Ok(true)
    }

    /// A tail's batches in this part of the journal, in the order in which they came.
    fn journaled(&self, tail: &SegmentStore, part: Range<u64>) -> Vec<Journaled> {
        let files = self.journal_files.lock();
        let mut journaled = Vec::new();
        for file in files.files.values() {
            let Some(held) = file.held.get(&tail.id).filter(|held| part.start <= held.last_offset) else {
                continue;
            };
            let first = (tail.id, Position::ZERO);
            let of_tail = file.locations.range(first..).take_while(|((id, _), _)| *id == tail.id);
            let wanted = of_tail.filter(|(_, location)| part.contains(&location.arrival));
            journaled.extend(wanted.map(|((_, position), location)| Journaled {
                offset: location.arrival,
                position: *position,
                may_have_pieces: held.has_pieces,
            }));
        }
        journaled.sort_unstable_by_key(|journaled| journaled.offset);
        // A batch is in two files while it is being relocated.
        journaled.dedup_by_key(|journaled| journaled.offset);
        journaled
    }

    /// Removes layers of a tail of which nothing is wanted.
    pub(crate) fn discard_layers(&self, segment: &SegmentStore) -> Result<bool, ReadError> {
        let layers = segment.layers();
        let gone: Vec<Arc<Layer>> = segment.with_horizon(|horizon| {
            let is_unneeded = |layer: &&Arc<Layer>| horizon.is_some_and(|horizon| horizon.needs_no_layer(layer));
            layers.iter().filter(is_unneeded).cloned().collect()
        });
        if gone.is_empty() {
            return Ok(false);
        }
        self.change_layers(segment, &gone, None, 0)?;
        Ok(true)
    }
}
