//! What comes from the layers of peers: written into layers as it comes, without decompressing it.
//!
//! A pass makes as many layers as peers give runs at once: the first run of every answer goes into the first, and so on. Parts of a
//! pass are of different keys, so that the runs of one layer are, too.
//!
//! Invariants:
//! - After an error the pass takes nothing more: only another one can.
//! - A part is taken in its order: an answer that comes twice, or late, changes nothing.
//! - Layers are in the manifest when [`PageStore::take_versions`] answers for the last answer of a pass. What no manifest names
//!   is gone at the next start.

use std::sync::Arc;

use units::SegmentId;
use wire_format::message::{VersionCursor, Versions};

use crate::error::ReadError;
use crate::layer::Layer;
use crate::layer::runs::{CheckedRun, checked_runs};
use crate::layer::writer::{LayerWriter, sync_layers};
use crate::layer_change::LayerChange;
use crate::segment_store::{Incoming, SegmentStore};
use crate::store::PageStore;

/// Bytes in one layer, about: a layer of a long pass is finished, and another begun.
const LAYER_BYTES: u64 = 1 << 30;
/// The same in blocks, which bounds the memory of its index if they are compressed well.
const LAYER_BLOCKS: usize = 60_000;

/// A part of a pass over the versions of peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PassPart {
    /// Number of the pass: a later one ends an earlier one.
    pub pass: u64,
    /// Number of the part in it.
    pub part: u32,
    /// How many parts it has, as far as that is known.
    pub parts: u32,
}

impl PageStore {
    /// Takes versions that a peer gave for a part of a pass, `from` on. `false`: they are not what comes next, and nothing has
    /// changed. Once the last part is done, everything that the pass brought is durable, and there for readers.
    pub fn take_versions(
        &self,
        segment: SegmentId,
        part: PassPart,
        from: &VersionCursor,
        versions: &Versions,
    ) -> Result<bool, ReadError> {
        let push = LayerWriter::push_run;
        self.take_part(segment, part, (from, &versions.next), checked_runs(versions), push)
    }

    /// The same, for the runs from one cursor to the next, whatever `push` makes of each.
    pub(crate) fn take_part<T>(
        &self,
        segment: SegmentId,
        part: PassPart,
        (from, next): (&VersionCursor, &Option<VersionCursor>),
        runs: Result<Vec<(CheckedRun, T)>, ReadError>,
        push: impl Fn(&mut LayerWriter, CheckedRun, T) -> Result<(), ReadError>,
    ) -> Result<bool, ReadError> {
        let segment = self.segment(segment)?;
        self.unlock(&segment)?;
        let mut incoming = segment.incoming.lock();
        if incoming.pass < part.pass {
            *incoming = Incoming {
                pass: part.pass,
                ..Incoming::default()
            };
        }
        if part.pass < incoming.pass || incoming.failed {
            return Ok(false);
        }
        let expected = incoming.parts.entry(part.part).or_insert_with(|| Some(from.clone()));
        if expected.as_ref() != Some(from) {
            return Ok(false);
        }
        let take = || {
            if incoming.is_cancelled {
                return Err(ReadError::Malformed(
                    "the volume's key was changed during the copy".to_owned(),
                ));
            }
            for (at, (run, blocks)) in runs?.into_iter().enumerate() {
                if incoming.writers.len() <= at {
                    incoming.writers.push(None);
                }
                let writer = match &mut incoming.writers[at] {
                    Some(writer) => writer,
                    place => place.insert(self.layer_writer(&segment)?),
                };
                push(writer, run, blocks)?;
            }
            incoming.parts.insert(part.part, next.clone());
            self.finish_layers(&segment, &mut incoming, part)
        };
        let taken = take();
        if taken.is_err() {
            incoming.failed = true;
            incoming.writers.clear();
        }
        taken.map(|()| true)
    }

    /// Those that are long enough, and all at the end of the pass.
    fn finish_layers(&self, segment: &SegmentStore, incoming: &mut Incoming, part: PassPart) -> Result<(), ReadError> {
        let done = incoming.parts.values().filter(|expected| expected.is_none()).count();
        let ends = part.parts as usize <= done;
        let is_due = |writer: &mut LayerWriter| {
            ends || LAYER_BYTES <= writer.written() || LAYER_BLOCKS <= writer.run_blocks_count()
        };
        let mut layers: Vec<Arc<Layer>> = Vec::new();
        for writer in incoming.writers.iter_mut().filter_map(|place| place.take_if(is_due)) {
            let finished = writer.finish_unsynced();
            let layer = finished.inspect_err(|_| layers.iter().for_each(|layer| layer.make_obsolete()))?;
            layers.extend(layer.map(Arc::new));
        }
        if layers.is_empty() {
            return Ok(());
        }
        // A change of the manifest costs four syncs, so the layers share one.
        sync_layers(&*self.disk, &Vec::from_iter(layers.iter().map(Arc::as_ref)))?;
        self.commit_layers(
            &mut self.manifest.lock(),
            &[LayerChange::of(segment, &[], layers.clone())],
        )?;
        layers.iter().for_each(|layer| self.counters.rebuilt(Some(layer)));
        segment.note_late();
        Ok(())
    }
}
