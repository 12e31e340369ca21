//! What of a segment is lost, how much of that is known, and what it costs.
//!
//! Invariants:
//! - A segment that has lost something makes no pages, and nothing of it is materialized: an image would be made without what is
//!   lost, and would hide it for good.
//! - What is lost is written down before the trace of it goes; it counts as lost until the manifest says that it is not.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::error::ReadError;
use crate::layer::{self, Layer};
use crate::loss::{Damage, Loss};
use crate::manifest::Manifest;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

impl PageStore {
    /// Calls `listener` whenever damage is found. It must not use the store, because locks are held.
    pub fn on_damage(&mut self, listener: impl Fn() + Send + Sync + 'static) {
        self.damage_listener = Box::new(listener);
    }

    /// If a layer could not be read since a part of it is lost, it costs the segment its vote, as it does at a start.
    /// Answers whether it was so.
    pub(crate) fn note_loss(&self, segment: &SegmentStore, layers: &[Arc<Layer>], error: &ReadError) -> bool {
        let (ReadError::Corrupt { file, .. } | ReadError::Missing { file }) = error else {
            return false;
        };
        let Some(corrupted) = layers.iter().find(|one| layer::file_name(one.number) == *file) else {
            return false;
        };
        if !corrupted.mark_corrupted() {
            self.counters.damaged();
        }
        self.note_lost_blocks(segment, error);
        self.tell_sharers(corrupted, segment, error);
        true
    }

    /// The other segments that name a corrupt layer lose their votes, too.
    pub(crate) fn tell_sharers(&self, corrupted: &Layer, finder: &SegmentStore, error: &ReadError) {
        for sharer in self.sharers(corrupted, finder.id) {
            self.note_lost_blocks(&sharer, error);
        }
    }

    fn note_lost_blocks(&self, segment: &SegmentStore, error: &ReadError) {
        self.note_damage(segment, error, |damage| {
            damage.in_layers = damage.in_layers.max(Loss::Blocks)
        });
    }

    /// What a read came to; if it found that a layer of the segment does not say any more what was written there, nobody counts on the
    /// segment from now on.
    pub(crate) fn noting_loss<T>(&self, segment: &SegmentStore, read: Result<T, ReadError>) -> Result<T, ReadError> {
        read.inspect_err(|error| {
            self.note_loss(segment, &segment.layers(), error);
        })
    }

    /// A file of the journal does not say any more what was written there: each segment that has something in it loses its vote.
    pub(crate) fn note_journal_loss(&self, start: u64, segments: &[Arc<SegmentStore>], error: &ReadError) {
        let is_news = |segment: &&Arc<SegmentStore>| !segment.damage().journal_files.contains(&start);
        let news: Vec<_> = segments.iter().filter(is_news).collect();
        if !news.is_empty() {
            self.counters.damaged();
        }
        for segment in news {
            self.note_damage(segment, error, |damage| {
                damage.journal_files.insert(start);
            });
        }
    }

    /// Any version of the segment may be lost. The manifest says so when this succeeds.
    pub(crate) fn note_lost_versions(&self, segment: &SegmentStore, why: &ReadError) -> Result<(), ReadError> {
        self.note_damage(segment, why, |damage| damage.in_layers = Loss::Layers);
        self.save_damage()
    }

    /// Writes down what could not be written down when it was found lost.
    pub(crate) fn save_damage(&self) -> Result<(), ReadError> {
        let manifest = self.manifest.lock();
        if !self.damage_saved.load(Ordering::Acquire) {
            let saved = manifest.save(&*self.disk);
            saved.map_err(|error| ReadError::io(Manifest::FILE, &error))?;
            self.damage_saved.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// A file of the journal is whole again, or gone, and nobody needed it: it costs nobody a vote any more.
    pub(crate) fn note_journal_whole(&self, start: u64, segments: &[Arc<SegmentStore>]) -> Result<(), ReadError> {
        let holders: Vec<_> = segments
            .iter()
            .filter(|segment| segment.damage().journal_files.contains(&start))
            .collect();
        if holders.is_empty() {
            return Ok(());
        }
        let mut manifest = self.manifest.lock();
        self.change_manifest(&mut manifest, |next| {
            for segment in &holders {
                let mut damage = segment.damage();
                damage.journal_files.remove(&start);
                next.segments.entry(segment.id).or_default().loss = damage.loss();
            }
        })?;
        for segment in &holders {
            segment.change_damage(|damage| {
                damage.journal_files.remove(&start);
            });
        }
        self.counters.repaired(1, 0);
        Ok(())
    }

    /// Something of the segment is lost: that is written down, and it neither votes nor makes pages any more.
    pub(crate) fn note_damage(&self, segment: &SegmentStore, error: &ReadError, note: impl FnOnce(&mut Damage)) {
        let mut manifest = self.manifest.lock();
        let loss = segment.change_damage(|damage| {
            note(damage);
            damage.noted += 1;
        });
        (self.damage_listener)();
        let segment = segment.id;
        tracing::error!(%segment, %error, "segment.lost: something is lost, the segment has no vote and gives no pages");
        manifest.segments.entry(segment).or_default().loss = loss;
        self.damage_saved.store(false, Ordering::Release);
        match manifest.save(&*self.disk) {
            Ok(()) => self.damage_saved.store(true, Ordering::Release),
            Err(error) => tracing::warn!(%error, "segment.lost: that is not written down yet"),
        }
    }
}
