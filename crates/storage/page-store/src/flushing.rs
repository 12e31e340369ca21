//! Memtable flushes: which memtables are due, and how they become layers.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::compaction;
use crate::error::ReadError;
use crate::layer::writer::sync_layers;
use crate::layer_change::LayerChange;
use crate::segment_store::SegmentStore;
use crate::sharing::MEMTABLES_AT_ONCE_MAX;
use crate::store::PageStore;

/// One flush frees at least one of this many parts of the memtables' limit. Among many segments that takes several memtables, which then
/// share their syncs and one change of the manifest.
const LIMIT_PARTS: usize = 4;

impl PageStore {
    pub(crate) fn memtable_bytes(&self, segments: &[Arc<SegmentStore>]) -> usize {
        segments.iter().map(|segment| segment.memtable_bytes()).sum()
    }

    /// Writes out the memtables that are due: those that keep a journal that is too long, or the largest once all take `bytes_max`.
    pub(crate) fn write_due_memtables(&self, bytes_max: usize, pace: &dyn Fn()) -> Result<bool, ReadError> {
        let _alone = self.writing.lock();
        self.index_arrivals();
        let segments = self.all_segments();
        let mut due = self.segments_that_pin_the_journal(&segments);
        if due.is_empty() && bytes_max <= self.memtable_bytes(&segments) {
            due = largest(&segments, self.config.memtable_bytes_max.div_ceil(LIMIT_PARTS));
        }
        if due.is_empty() {
            return Ok(false);
        }
        due.truncate(MEMTABLES_AT_ONCE_MAX);
        match self.write_memtables_of(&due, pace) {
            Err(ReadError::DiskFull { .. }) if 1 < due.len() => self.write_memtable(due[0], pace),
            written => written,
        }
    }

    /// If the journal is too long: the segments that have to write their memtables out before the oldest file can go. Not one that holds
    /// the file for a long record that is still coming in: its memtable would be written in vain, and again with every flush.
    fn segments_that_pin_the_journal<'a>(&self, segments: &'a [Arc<SegmentStore>]) -> Vec<&'a SegmentStore> {
        let held = {
            let files = self.journal_files.lock();
            let is_long = self.config.journal_retained_bytes_max <= files.bytes();
            match files.oldest().filter(|_| is_long) {
                Some((_, oldest)) => oldest.held.clone(),
                None => return Vec::new(),
            }
        };
        let mut pinning = Vec::new();
        for segment in segments {
            let Some(held) = held.get(&segment.id) else {
                continue;
            };
            if segment.with_horizon(|horizon| horizon.is_some_and(|horizon| horizon.needs_no_journal(held))) {
                continue;
            }
            // A tail indexes what has to be written out, and no more.
            if segment.is_tail()
                && let Err(error) = self.index_tail(segment, held.last_offset + 1, self.config.memtable_bytes_max)
            {
                tracing::warn!(segment = %segment.id, %error, "store.maintain: a tail's log stays in the journal");
            }
            if held.last_offset < segment.indexed_through() && !self.manifest.lock().holds(segment.id, held.last_offset)
            {
                pinning.push(&**segment);
            }
        }
        pinning
    }

    /// Writes every memtable out, so that the journal is not needed at the next start.
    pub fn write_memtables(&self) -> Result<(), ReadError> {
        let segments = self.all_segments();
        for tail in segments.iter().filter(|segment| segment.is_tail()) {
            self.index_whole_tail(tail)?;
        }
        let _alone = self.writing.lock();
        self.index_arrivals();
        for segment in &segments {
            self.write_memtable(segment, &|| ())?;
        }
        Ok(())
    }

    pub(crate) fn write_memtable(&self, segment: &SegmentStore, pace: &dyn Fn()) -> Result<bool, ReadError> {
        self.write_memtables_of(&[segment], pace)
    }

    /// A layer for each memtable, and one change of the manifest for all. `false`: none had anything to write.
    pub(crate) fn write_memtables_of(&self, segments: &[&SegmentStore], pace: &dyn Fn()) -> Result<bool, ReadError> {
        let mut changes: Vec<LayerChange<'_>> = Vec::new();
        for segment in segments {
            match self.memtable_as_layer(segment, pace) {
                Ok(change) => changes.extend(change),
                Err(error) => {
                    let written = changes.iter().flat_map(|change| &change.new);
                    written.for_each(|layer| layer.make_obsolete());
                    return Err(error);
                }
            }
        }
        let written = changes.iter().flat_map(|change| &change.new).map(Arc::as_ref);
        sync_layers(&*self.disk, &Vec::from_iter(written))?;
        self.commit_layers(&mut self.manifest.lock(), &changes)?;
        for change in &changes {
            self.counters.memtable_written(change.new.first().map(|layer| &**layer));
            change.segment.thaw();
        }
        Ok(!changes.is_empty())
    }

    fn memtable_as_layer<'a>(
        &self,
        segment: &'a SegmentStore,
        pace: &dyn Fn(),
    ) -> Result<Option<LayerChange<'a>>, ReadError> {
        if !self.try_unlock(segment)? {
            return Ok(None);
        }
        let horizon = self.indexed_horizon(segment);
        let layered_through = self.manifest.lock().through_offset(segment.id);
        let Some(memtable) = segment.freeze(layered_through) else {
            return Ok(None);
        };
        let materializes = horizon.as_ref().filter(|_| !segment.is_damaged());
        let mut materializer = materializes.map(|horizon| self.materializer(segment, horizon));
        let writer = self.layer_writer(segment)?;
        let mut layer = compaction::write_memtable(&memtable, materializer.as_mut(), writer, pace)?;
        layer
            .iter_mut()
            .zip(materializes)
            .for_each(|(layer, horizon)| horizon.mark_history(layer));
        Ok(Some(LayerChange {
            through_offset: memtable.through_offset,
            ..LayerChange::of(segment, &[], layer.map(Arc::new))
        }))
    }
}

/// The segments with the largest memtables, until these have `bytes` together.
fn largest(segments: &[Arc<SegmentStore>], mut bytes: usize) -> Vec<&SegmentStore> {
    let mut sized = Vec::from_iter(segments.iter().map(|segment| (segment.memtable_bytes(), &**segment)));
    sized.sort_by_key(|(held_bytes, _)| Reverse(*held_bytes));
    let mut chosen = Vec::new();
    for (held_bytes, segment) in sized {
        chosen.push(segment);
        if bytes <= held_bytes {
            break;
        }
        bytes -= held_bytes;
    }
    chosen
}
