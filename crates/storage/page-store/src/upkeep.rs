//! The work behind the scenes: memtables become layers, layers are compacted, journal files are given up and made ready.
//!
//! Invariants:
//! - What the manifest does not name is not there: it is durable before readers see a new layer, and before an old one, or a
//!   journal file whose batches it holds, goes.
//! - On a full disk whatever fails is left as it was, and tried again by the next step.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use units::{Lsn, SegmentId};

use crate::compaction;
use crate::dead_versions;
use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::journal_files::{self, Held};
use crate::layer::{self, Layer};
use crate::manifest::Manifest;
use crate::materialize::Materializer;
use crate::read::Reading;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// Steps of a long piece of work between two looks at whether a memtable is due, or a journal file wanted. Few in tests, whose
/// compacts are short.
pub(crate) const STEPS_PER_CHECK: u32 = if cfg!(test) { 50 } else { 1024 };
/// How often a compaction gives way at one such look: it goes on however busy the host stays.
pub(crate) const WAYS_GIVEN_MAX: usize = 8;
/// Compactions no longer give way once a segment has so many times the layers that one of them waits for.
pub(crate) const COMPACTIONS_BEHIND_MAX: usize = 6;
/// The most layers that one compaction reads. Each takes about 200 KiB of memory meanwhile.
const COMPACTED_LAYERS_MAX: usize = 64;
/// With this many layers in a segment, a compaction leaves full memtables to the appending thread, which slows the log down.
const STALLING_LAYERS: usize = 2 * COMPACTED_LAYERS_MAX;

/// What one step of background work did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// There is nothing to do.
    Idle,
    /// A memtable became a layer.
    MemtableWritten,
    /// Layers were compacted.
    LayersCompacted,
    /// A segment that was removed has left the manifest, and its layers are gone.
    SegmentRemoved,
    /// A journal file was given up.
    JournalRecycled,
    /// A journal file was made ready for what comes.
    JournalPrepared,
}

/// What else a node is busy with. Compactions wait for more layers then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Amid {
    /// A load or an index build. With twice as many layers a short burst ends before the compaction, and a long one rewrites each byte less
    /// often.
    Burst,
    /// A clone, backtrack or restore, which somebody waits for. Each leaves small layers in many segments, and they are due together.
    Fork,
}

impl PageStore {
    /// One step of background work: the memtables that are due, or one compaction. `pace` is called often while it lasts, and may sleep.
    pub fn maintain(&self, pace: &dyn Fn()) -> Result<Progress, ReadError> {
        self.maintain_amid(None, pace, &|| false)
    }

    /// The same while the node may have something more urgent. A compaction that can wait calls `give_way` now and then, which sleeps for a
    /// moment if other work wants the processor, and says whether it did.
    pub fn maintain_amid(
        &self,
        amid: Option<Amid>,
        pace: &dyn Fn(),
        give_way: &dyn Fn() -> bool,
    ) -> Result<Progress, ReadError> {
        // However long a step takes, the journal must not run out of files meanwhile.
        let steps = Cell::new(0u32);
        let pace = &|| {
            pace();
            steps.set(steps.get().wrapping_add(1));
            if steps.get().is_multiple_of(STEPS_PER_CHECK) {
                self.prepare_journal(pace);
            }
        };
        // What fails must not keep the rest from being done: on a disk without room for a layer a journal file that goes makes
        // some, and one segment's damaged layer is no other's.
        let mut failed = None;
        // A burst releases several journal files at once, and soon needs as many again.
        let spare_bytes = match amid {
            Some(Amid::Burst) => self.config.journal_retained_bytes_max,
            _ => 0,
        };
        if let Err(error) = self.reserve.limit_spares(spare_bytes) {
            failed = Some(ReadError::io(journal_files::FOLDER, &error));
        }
        // Under a sustained load a memtable is always due, and the other work must not wait for the end of that.
        let mut progress = Progress::Idle;
        match self.write_due_memtables(self.config.memtable_bytes_max, pace) {
            Ok(true) => {
                progress = Progress::MemtableWritten;
                self.recycle_all()?;
                self.prepare_journal(pace);
                if !self.is_behind() {
                    return failed.map_or(Ok(progress), Err);
                }
            }
            Ok(false) => {}
            Err(error) => failed = Some(error),
        }
        let _alone = self.compaction.lock();
        match self.remove_layers() {
            Ok(true) => return Ok(Progress::SegmentRemoved),
            Ok(false) => {}
            Err(error) => failed = Some(error),
        }
        let segments = self.all_segments();
        match self.recycle_journal(&segments) {
            Ok(true) => return Ok(Progress::JournalRecycled),
            Ok(false) => {}
            Err(error) => failed = Some(error),
        }
        match self.reserve.prepare(pace) {
            Ok(true) => return Ok(Progress::JournalPrepared),
            Ok(false) => {}
            Err(error) => failed = Some(ReadError::io(journal_files::FOLDER, &error)),
        }
        let shared = self.shared_layers();
        for segment in &segments {
            match self.try_unlock(segment) {
                Ok(true) => {}
                locked => {
                    failed = locked.err().or(failed);
                    continue;
                }
            }
            match self.discard_layers(segment) {
                Ok(true) => return Ok(Progress::LayersCompacted),
                Ok(false) => {}
                Err(error) => failed = Some(error),
            }
            match self.compaction_layers(segment, &shared, amid, pace, give_way) {
                Ok(true) => return Ok(Progress::LayersCompacted),
                Ok(false) => {}
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(progress), Err)
    }

    /// Postpones the compactions of layers that have more than this many bytes together, because their result might not fit.
    pub fn limit_compactions(&self, bytes_max: u64) {
        self.compaction_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Whether background work can no longer yield: a segment has too many layers, or its repair waits for the end of a compaction.
    pub fn is_behind(&self) -> bool {
        let layers_max = COMPACTIONS_BEHIND_MAX * self.config.compaction_layers;
        let is_behind = |segment: &Arc<SegmentStore>| segment.is_damaged() || layers_max <= segment.layers().len();
        self.all_segments().iter().any(is_behind)
    }

    pub(crate) fn prepare_journal(&self, pace: &dyn Fn()) {
        if let Err(error) = self.reserve.prepare(pace) {
            // The step after this one says so, too.
            tracing::debug!(%error, "journal.prepare");
        }
    }

    /// Takes segments that were removed out of the manifest, and removes their layers.
    fn remove_layers(&self) -> Result<bool, ReadError> {
        let mut manifest = self.manifest.lock();
        let known: BTreeSet<SegmentId> = self.all_segments().iter().map(|segment| segment.id).collect();
        // Only once the journal says durably that they are removed.
        if manifest.segments.keys().all(|segment| known.contains(segment))
            || self.handed_over.load(Ordering::Acquire) < self.journal.lock().end
        {
            return Ok(false);
        }
        let mut next = manifest.clone();
        next.segments.retain(|segment, _| known.contains(segment));
        next.save(&*self.disk)
            .map_err(|error| ReadError::io("manifest", &error))?;
        let old = std::mem::replace(&mut *manifest, next);
        self.note_shared_layers(&manifest);
        let removed = old.segments.iter().filter(|(segment, _)| !known.contains(segment));
        let layers: BTreeSet<&u64> = removed.flat_map(|(_, removed)| &removed.layers).collect();
        for layer in layers.into_iter().filter(|layer| !manifest.names(**layer)) {
            // A reader that is still at it gets an error, and asks another copy. What stays is removed at the next start.
            let file = layer::file_name(*layer);
            self.disk.remove(&file).map_err(|error| ReadError::io(&file, &error))?;
        }
        Ok(true)
    }

    pub(crate) fn next_layer(&self) -> u64 {
        let mut manifest = self.manifest.lock();
        manifest.last_layer += 1;
        manifest.last_layer
    }

    pub(crate) fn materializer<'a>(&'a self, segment: &'a SegmentStore, horizon: &'a Horizon) -> Materializer<'a> {
        let reading = Reading {
            is_readers: false,
            ..self.reading(&horizon.path)
        };
        Materializer::new(&self.config, reading, horizon, segment)
    }

    /// The horizon, once every record that it covers is indexed: materialization must not miss one that is still to be.
    pub(crate) fn indexed_horizon(&self, segment: &SegmentStore) -> Option<Horizon> {
        let horizon = segment.horizon();
        segment.index_arrivals(self.handed_over.load(Ordering::Acquire));
        horizon
    }

    fn compaction_layers(
        &self,
        segment: &SegmentStore,
        shared: &BTreeSet<u64>,
        amid: Option<Amid>,
        pace: &dyn Fn(),
        give_way: &dyn Fn() -> bool,
    ) -> Result<bool, ReadError> {
        let patience = match amid {
            None => 1,
            Some(Amid::Burst) => 2,
            Some(Amid::Fork) => 4,
        };
        let layers = segment.layers();
        let chosen = (amid != Some(Amid::Fork))
            .then(|| dead_versions::take_marked(&layers))
            .flatten()
            .or_else(|| {
                self.fitting(
                    compaction::choose(&layers, shared, patience * self.config.compaction_layers)?,
                    2,
                )
            })
            .or_else(|| {
                self.fitting(
                    segment.with_horizon(|horizon| compaction::expired(&layers, shared, horizon?))?,
                    1,
                )
            })
            .or_else(|| {
                self.fitting(compaction::much_searched(&layers, shared)?, 2)
                    .filter(|_| amid != Some(Amid::Fork))
            });
        drop(layers);
        let Some((mut chosen, horizon)) = chosen.and_then(|chosen| Some((chosen, self.indexed_horizon(segment)?)))
        else {
            return Ok(false);
        };
        chosen.truncate(COMPACTED_LAYERS_MAX);
        let writer = self.layer_writer(segment)?;
        let keys = Cell::new(0u32);
        let pace = || {
            pace();
            keys.set(keys.get().wrapping_add(1));
            if keys.get().is_multiple_of(STEPS_PER_CHECK) {
                self.interrupt_compaction(pace, give_way);
            }
        };
        let mut materializer = (!segment.is_damaged()).then(|| self.materializer(segment, &horizon));
        let compacted = compaction::compact(&chosen, materializer.as_mut(), writer, &pace);
        let (mut compacted, passed_on) = compacted.inspect_err(|error| {
            self.note_loss(segment, &chosen, error);
        })?;
        compacted.iter_mut().for_each(|layer| horizon.mark_history(layer));
        let compacted = self.change_layers(segment, &chosen, compacted, 0)?;
        let old = chosen.iter().map(|layer| &**layer);
        self.counters.compacted(old, compacted.as_deref(), passed_on);
        Ok(true)
    }

    /// All of these layers if they fit on the disk, or else those that do, if there are `count_min` of them.
    fn fitting(&self, mut layers: Vec<Arc<Layer>>, count_min: usize) -> Option<Vec<Arc<Layer>>> {
        let (count, mut room) = (layers.len(), self.compaction_bytes_max.load(Ordering::Relaxed));
        layers.retain(|layer| room.checked_sub(layer.file_bytes).map(|rest| room = rest).is_some());
        (count_min.min(count) <= layers.len()).then_some(layers)
    }

    /// A long compaction must keep neither memtables from being written out nor journal files that nobody needs, also while it gives way.
    pub(crate) fn interrupt_compaction(&self, pace: &dyn Fn(), give_way: &dyn Fn() -> bool) {
        let segments = self.all_segments();
        let memtable_bytes_max = match segments.iter().any(|segment| STALLING_LAYERS <= segment.layers().len()) {
            true => usize::MAX,
            false => self.config.memtable_bytes_max,
        };
        for _ in 0..WAYS_GIVEN_MAX {
            if let Err(error) = self.write_due_memtables(memtable_bytes_max, pace) {
                tracing::warn!(%error, "store.compact: a memtable flush failed");
            }
            if let Err(error) = self.recycle_all() {
                tracing::warn!(%error, "store.compact: a journal file cannot be recycled");
            }
            if self.is_behind() || !give_way() {
                return;
            }
            self.prepare_journal(&|| ());
        }
    }

    /// Gives up every file of the journal that nobody needs.
    pub(crate) fn recycle_all(&self) -> Result<(), ReadError> {
        while self.recycle_journal(&self.all_segments())? {}
        Ok(())
    }

    /// Gives up the oldest file of the journal if nobody needs it.
    fn recycle_journal(&self, segments: &[Arc<SegmentStore>]) -> Result<bool, ReadError> {
        let _alone = self.recycling.lock();
        match self.unneeded_file(segments) {
            Some(start) => self.give_up_file(start, segments).map(|()| true),
            None => self.relocate_locked(segments),
        }
    }

    /// Recycles or deletes the oldest file of the journal. The caller holds the `recycling` lock.
    pub(crate) fn give_up_file(&self, start: u64, segments: &[Arc<SegmentStore>]) -> Result<(), ReadError> {
        // The file may be all that tells of a loss.
        self.save_damage()?;
        let forgotten = self.journal_files.lock().forget_batches(start);
        drop(forgotten);
        // One after the other, each durably, so that no power cut leaves a gap.
        let given_back = self.reserve.give_back(start);
        given_back.map_err(|error| ReadError::io(journal_files::FOLDER, &error))?;
        self.journal_files.lock().files.remove(&start);
        self.note_journal_whole(start, segments)?;
        self.counters.journal_file_recycled();
        Ok(())
    }

    /// The oldest file of the journal, if it could go and nobody needs it.
    fn unneeded_file(&self, segments: &[Arc<SegmentStore>]) -> Option<u64> {
        self.journal_files.lock().oldest()?;
        let released = released(segments);
        let manifest = self.manifest.lock();
        let files = self.journal_files.lock();
        let (start, oldest) = files.oldest()?;
        let unneeded = |(segment, held): (&SegmentId, &Held)| match released.get(segment) {
            // It was removed.
            None => true,
            Some(released) => !released.needs(held, &manifest),
        };
        oldest.held.iter().all(unneeded).then_some(start)
    }
}

/// What a segment's part of the journal may go for.
pub(crate) struct Released {
    segment: SegmentId,
    horizon: Option<Horizon>,
    through: Option<Lsn>,
}

impl Released {
    /// Whether this has to stay in the journal.
    pub(crate) fn needs(&self, held: &Held, manifest: &Manifest) -> bool {
        !self.wants_not(held) || !self.is_kept_without(held, manifest)
    }

    /// Whether nobody wants this any more.
    pub(crate) fn wants_not(&self, held: &Held) -> bool {
        self.through.is_some_and(|through| held.highest_lsn <= through)
    }

    /// Whether layers have it, or need not.
    pub(crate) fn is_kept_without(&self, held: &Held, manifest: &Manifest) -> bool {
        let needs_not = |horizon: &Horizon| horizon.needs_no_journal(held);
        manifest.holds(self.segment, held.last_offset) || self.horizon.as_ref().is_some_and(needs_not)
    }
}

/// What the segments' parts of the journal may go for.
pub(crate) fn released(segments: &[Arc<SegmentStore>]) -> BTreeMap<SegmentId, Released> {
    let of_one = |segment: &Arc<SegmentStore>| Released {
        segment: segment.id,
        horizon: segment.horizon(),
        through: segment.unneeded_through(),
    };
    segments.iter().map(|one| (one.id, of_one(one))).collect()
}
