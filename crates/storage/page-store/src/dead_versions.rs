//! Estimates how much of each layer no read can need: the pages of dropped or truncated relations, and the log of abandoned timelines.
//!
//! Invariant: a version counts as dead only if a compaction would drop it, so no layer is rewritten twice for the same versions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use units::Position;

use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::key::Key;
use crate::layer::Layer;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// A layer is rewritten once one of this many parts of it is dead. So at most seven bytes are written for each one that is freed.
const LAYER_PARTS: u64 = 8;
/// Less than one of this many parts of the memtables' limit is not worth the syncs.
const MEMTABLE_PARTS: u64 = 32;

impl PageStore {
    /// Marks the layers that are worth rewriting for their dead versions, for the next steps of [`PageStore::maintain`].
    ///
    /// The disk has room for a rest of `live_bytes_max`. An error in one segment does not affect the others.
    pub fn find_dead_versions(&self, live_bytes_max: u64) -> Result<(), ReadError> {
        let (mut layers, mut outcome) = (Vec::new(), Ok(()));
        // Each segment that shares a layer would write its own copy of what it needs.
        let mut live_bytes = BTreeMap::<u64, u64>::new();
        for segment in self.all_segments() {
            let own = segment.layers();
            let estimates = self.estimate(&segment, &own).unwrap_or_else(|error| {
                self.note_loss(&segment, &own, &error);
                outcome = Err(error);
                BTreeMap::new()
            });
            for layer in own.iter() {
                *live_bytes.entry(layer.number).or_default() +=
                    estimates.get(&layer.number).unwrap_or(&layer.file_bytes);
                layers.push(layer.clone());
            }
        }
        for layer in layers {
            let live = live_bytes[&layer.number];
            let dead = layer.file_bytes.saturating_sub(live);
            let is_due = self.dead_bytes_min().max(layer.file_bytes / LAYER_PARTS) <= dead && live <= live_bytes_max;
            layer
                .reclaimable_bytes
                .store(if is_due { dead } else { 0 }, Ordering::Relaxed);
        }
        outcome
    }

    fn dead_bytes_min(&self) -> u64 {
        self.config.memtable_bytes_max as u64 / MEMTABLE_PARTS
    }

    /// The live bytes of those layers that could be rewritten, by their numbers.
    fn estimate(&self, segment: &SegmentStore, layers: &[Arc<Layer>]) -> Result<BTreeMap<u64, u64>, ReadError> {
        // The truncations may be in any layer.
        let is_readable = !segment.is_damaged() && layers.iter().all(|layer| layer.is_whole());
        if segment.is_tail() || !is_readable || !self.try_unlock(segment)? {
            return Ok(BTreeMap::new());
        }
        let Some(horizon) = self.indexed_horizon(segment) else {
            return Ok(BTreeMap::new());
        };
        let large = layers.iter().filter(|layer| self.dead_bytes_min() <= layer.file_bytes);
        large
            .map(|layer| Ok((layer.number, self.live_bytes(segment, &horizon, layer)?)))
            .collect()
    }

    fn live_bytes(&self, segment: &SegmentStore, horizon: &Horizon, layer: &Layer) -> Result<u64, ReadError> {
        let mut materializer = self.materializer(segment, horizon);
        let (mut sampled_bytes, mut dead_bytes) = (0, 0);
        for sample in layer.samples()? {
            let truncated = match &sample.block.first_key {
                Key::Page(page) => materializer.truncations_of(page.fork)?.last(page.block),
                _ => Position::ZERO,
            };
            let is_dead =
                |position| horizon.has_abandoned(position) || (horizon.path.sees(position) && position <= truncated);
            sampled_bytes += u64::from(sample.block.bytes);
            if !layer.extent.is_all_wanted(&horizon.path, truncated) && is_dead(sample.position(layer)?) {
                dead_bytes += u64::from(sample.block.bytes);
            }
        }
        let dead_share = u128::from(layer.file_bytes) * u128::from(dead_bytes) / u128::from(sampled_bytes.max(1));
        Ok(layer.file_bytes - dead_share as u64)
    }
}

/// The marked layer that frees the most. It loses its mark, so a failure does not keep other compactions from running.
pub(crate) fn take_marked(layers: &[Arc<Layer>]) -> Option<Vec<Arc<Layer>>> {
    let whole = layers.iter().filter(|layer| layer.is_whole());
    let layer = whole.max_by_key(|layer| layer.reclaimable_bytes.load(Ordering::Relaxed))?;
    (layer.reclaimable_bytes.swap(0, Ordering::Relaxed) != 0).then(|| vec![layer.clone()])
}
