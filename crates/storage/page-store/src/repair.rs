//! Repairing layers: what is lost of them comes from peers, and takes its place by one change of the manifest.
//!
//! A layer that has lost blocks is written anew without them, and what peers have under their keys becomes layers beside it:
//! a reader has both, and of what both have one stands for the other. What peers give is materialized up to their floor, so the
//! segment has to refuse reads below that before [`PageStore::end_repair`] puts it in place.
//!
//! Invariants:
//! - What takes a lost part's place was read again from the disk before.
//! - Nothing is in place while something that was found lost meanwhile is not repaired, too.
//! - What comes to nothing leaves no files behind.

use std::mem;
use std::sync::Arc;

use timeline::Path;
use units::{Lsn, Position, SegmentId};
use wire_format::message::{VersionCursor, Versions};

use crate::error::ReadError;
use crate::key::Key;
use crate::layer::runs::checked_runs;
use crate::layer::writer::LayerWriter;
use crate::layer::{Layer, Lost};
use crate::layer_change::LayerChange;
use crate::loss::Loss;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// Pieces of keys that are asked for, each by itself; if there were more, what lies between them is asked for, too.
const PIECES_MAX: usize = 64;
/// Bytes of versions in one layer, about.
const LAYER_BYTES: u64 = 256 << 20;

/// Keys whose versions are lost.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Piece {
    /// `None`: from the first of all.
    first: Option<Key>,
    /// `None`: to the last of all.
    last: Option<Key>,
}

impl Piece {
    fn cursor(&self) -> VersionCursor {
        VersionCursor {
            key: self.first.as_ref().map(Key::encode).unwrap_or_default(),
            above: Position::ZERO,
        }
    }
}

/// The repair of a segment's layers, from the first question to the last answer.
pub struct Repair {
    segment: Arc<SegmentStore>,
    /// What had been found when it began.
    noted: u64,
    corrupted: Vec<(Arc<Layer>, Lost)>,
    /// Whole layers are gone: any version may be lost.
    of_everything: bool,
    /// What is still to come, the next one last.
    pieces: Vec<Piece>,
    /// Where the next piece goes on, if a part of it has come.
    at: Option<VersionCursor>,
    /// One for each run that an answer had.
    writers: Vec<LayerWriter>,
    written: Vec<Layer>,
}

impl Drop for Repair {
    fn drop(&mut self) {
        self.written.iter().for_each(Layer::make_obsolete);
    }
}

impl Repair {
    /// What a peer is to be asked for next; `None`: everything has come.
    pub fn wants(&self) -> Option<VersionCursor> {
        let piece = self.pieces.last()?;
        Some(self.at.clone().unwrap_or_else(|| piece.cursor()))
    }

    /// Up to where a peer that gives must have everything along a history, for nothing of it to be missing. `None`: whole layers are
    /// gone, and nobody here knows what they had.
    pub fn needs_through(&self, path: &Path) -> Option<Lsn> {
        let newest = |(layer, _): &(Arc<Layer>, Lost)| layer.extent.reach(path);
        let is_known = !self.of_everything;
        is_known.then(|| self.corrupted.iter().map(newest).max().unwrap_or(Lsn::ZERO))
    }

    fn close_layers(&mut self) -> Result<(), ReadError> {
        for writer in mem::take(&mut self.writers) {
            self.written.extend(writer.finish()?);
        }
        Ok(())
    }
}

impl PageStore {
    /// Begins to repair the layers of a segment: all of them are read again. `None`: there is nothing that peers could repair.
    pub fn begin_repair(&self, segment: SegmentId) -> Result<Option<Repair>, ReadError> {
        let segment = self.segment(segment)?;
        self.unlock(&segment)?;
        let damage = segment.damage();
        if damage.in_layers == Loss::Nothing || damage.at_start == Loss::Log {
            return Ok(None);
        }
        let mut corrupted = Vec::new();
        // What is not fetched yet is not lost. Of a sparse layer that is corrupt, peers give that, too.
        let is_checked = |layer: &&Arc<Layer>| layer.is_corrupted() || !layer.is_sparse();
        for layer in segment.layers().iter().filter(is_checked) {
            let lost = layer.lost()?;
            if !lost.is_empty() || layer.is_corrupted() {
                if !layer.mark_corrupted() {
                    self.tell_sharers(layer, &segment, &layer.corrupt("a part of it is lost"));
                }
                corrupted.push((layer.clone(), lost));
            }
        }
        // An index that failed authentication does not tell which keys its layer had.
        let of_everything =
            damage.in_layers == Loss::Layers || corrupted.iter().any(|(layer, _)| !layer.is_authenticated());
        let pieces = if of_everything {
            vec![Piece {
                first: None,
                last: None,
            }]
        } else {
            pieces(&corrupted)
        };
        Ok(Some(Repair {
            segment,
            noted: damage.noted,
            corrupted,
            of_everything,
            pieces,
            at: None,
            writers: Vec::new(),
            written: Vec::new(),
        }))
    }

    /// Takes what a peer gave for what [`Repair::wants`] named.
    pub fn repair(&self, repair: &mut Repair, versions: &Versions) -> Result<(), ReadError> {
        for (at, (run, content)) in checked_runs(versions)?.into_iter().enumerate() {
            if repair.writers.len() <= at {
                repair.writers.push(self.layer_writer(&repair.segment)?);
            }
            repair.writers[at].push_run(run, content)?;
        }
        let next = match &versions.next {
            None => None,
            Some(next) => {
                let key = Key::decode(next.key.clone()).map_err(|error| ReadError::Malformed(error.to_string()))?;
                let last = repair.pieces.last().and_then(|piece| piece.last.as_ref());
                last.is_none_or(|last| key <= *last).then(|| next.clone())
            }
        };
        let is_long = |writer: &LayerWriter| LAYER_BYTES <= writer.written();
        if next.is_none() {
            repair.pieces.pop();
        }
        // What the next piece brings may overlap with what came beyond the end of this one.
        if next.is_none() || repair.writers.iter().any(is_long) {
            repair.close_layers()?;
        }
        repair.at = next;
        Ok(())
    }

    /// Puts what came in the place of what was lost. `false`: more was found lost meanwhile, and nothing has changed. The
    /// segment refuses reads below every floor that peers named, durably, before this is called.
    pub fn end_repair(&self, mut repair: Repair) -> Result<bool, ReadError> {
        assert!(repair.pieces.is_empty(), "everything that was lost has come");
        repair.close_layers()?;
        let corrupted = mem::take(&mut repair.corrupted);
        for (layer, lost) in &corrupted {
            let mut writer = self.layer_writer(&repair.segment)?;
            layer.copy_sound(lost, &mut writer)?;
            repair.written.extend(writer.finish()?);
        }
        for layer in &repair.written {
            layer.check(&|_| true)?;
        }
        let bytes = repair.written.iter().map(|layer| layer.file_bytes).sum();
        let old: Vec<Arc<Layer>> = corrupted.iter().map(|(layer, _)| layer.clone()).collect();
        if !self.put_in_place(&mut repair, &old)? {
            return Ok(false);
        }
        // A file that several segments name is repaired when the last of them has given it up.
        let manifest = self.manifest.lock();
        let gone = old.iter().filter(|layer| !manifest.names(layer.number));
        self.counters.repaired(gone.count() as u64, bytes);
        Ok(true)
    }

    fn put_in_place(&self, repair: &mut Repair, old: &[Arc<Layer>]) -> Result<bool, ReadError> {
        let mut manifest = self.manifest.lock();
        let segment = repair.segment.clone();
        if segment.is_removed() || segment.damage().noted != repair.noted {
            return Ok(false);
        }
        let mut damage = segment.damage();
        damage.in_layers = Loss::Nothing;
        let change = LayerChange {
            loss: Some(damage.loss()),
            ..LayerChange::of(&segment, old, repair.written.drain(..).map(Arc::new))
        };
        self.commit_layers(&mut manifest, &[change])?;
        segment.note_late();
        segment.change_damage(|damage| damage.in_layers = Loss::Nothing);
        Ok(true)
    }
}

/// The keys of all blocks that are lost, in pieces that lie apart, the last ones first.
fn pieces(corrupted: &[(Arc<Layer>, Lost)]) -> Vec<Piece> {
    let mut ranges: Vec<(&Key, &Key)> = Vec::new();
    for (_, lost) in corrupted {
        ranges.extend(lost.keys.iter().map(|(first, last)| (first, last)));
    }
    ranges.sort();
    let mut joined: Vec<(&Key, &Key)> = Vec::new();
    for (first, last) in ranges {
        match joined.last_mut() {
            Some(before) if first <= before.1 => before.1 = before.1.max(last),
            _ => joined.push((first, last)),
        }
    }
    let each = joined.len().div_ceil(PIECES_MAX).max(1);
    let pieces = joined.chunks(each).map(|run| Piece {
        first: run.first().map(|(first, _)| (*first).clone()),
        last: run.last().map(|(_, last)| (*last).clone()),
    });
    pieces.rev().collect()
}
