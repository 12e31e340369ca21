//! Segments get new layers and give up old ones.
//!
//! Invariant: a change is durable in the manifest before readers see it, and before a file goes.

use std::io as std_io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::error::ReadError;
use crate::layer::Layer;
use crate::manifest::Manifest;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// What becomes of one segment's layers.
pub(crate) struct LayerChange<'a> {
    pub(crate) segment: &'a SegmentStore,
    pub(crate) old: &'a [Arc<Layer>],
    pub(crate) new: Option<Arc<Layer>>,
    /// The segment's batches below this journal offset are in layers then.
    pub(crate) through_offset: u64,
}

impl LayerChange<'_> {
    /// No manifest names the new layer: its file goes.
    pub(crate) fn give_up(&self) {
        self.new.iter().for_each(|layer| layer.make_obsolete());
    }

    fn layers(&self) -> Vec<Arc<Layer>> {
        let stays = |layer: &&Arc<Layer>| self.old.iter().all(|old| old.number != layer.number);
        self.segment
            .layers()
            .iter()
            .filter(stays)
            .chain(&self.new)
            .cloned()
            .collect()
    }
}

impl PageStore {
    /// One change by itself. Answers with the new layer.
    pub(crate) fn change_layers(
        &self,
        segment: &SegmentStore,
        old: &[Arc<Layer>],
        new: Option<Layer>,
        through_offset: u64,
    ) -> Result<Option<Arc<Layer>>, ReadError> {
        let change = LayerChange {
            segment,
            old,
            new: new.map(Arc::new),
            through_offset,
        };
        self.commit_layers(std::slice::from_ref(&change)).map(|()| change.new)
    }

    /// Changes of different segments, all or none. One that was removed meanwhile gets nothing.
    pub(crate) fn commit_layers(&self, changes: &[LayerChange<'_>]) -> Result<(), ReadError> {
        // A table is written and layers are merged at the same time: what one adds, the other must not leave out.
        let mut manifest = self.manifest.lock();
        let (removed, changes): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.segment.is_removed());
        removed.into_iter().for_each(LayerChange::give_up);
        if changes.is_empty() {
            return Ok(());
        }
        let mut next = manifest.clone();
        for change in &changes {
            let known = next.segments.entry(change.segment.id).or_default();
            known.layers = change.layers().iter().map(|layer| layer.number).collect();
            known.through_offset = known.through_offset.max(change.through_offset);
        }
        let io = |error: std_io::Error| ReadError::io(Manifest::FILE, &error);
        if let Err(error) = next.prepare(&*self.disk) {
            changes.into_iter().for_each(LayerChange::give_up);
            return Err(io(error));
        }
        Manifest::replace(&*self.disk).map_err(io)?;
        *manifest = next;
        self.damage_saved.store(true, Ordering::Release);
        for change in changes {
            change.segment.set_layers(change.layers());
            let unnamed = change.old.iter().filter(|layer| !manifest.names(layer.number));
            unnamed.for_each(|layer| layer.make_obsolete());
        }
        Ok(())
    }
}
