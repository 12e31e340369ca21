//! Segments get new layers and give up old ones.
//!
//! Invariant: a change is durable in the manifest before readers see it, and before a file goes.

use std::collections::BTreeSet;
use std::io as std_io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::error::ReadError;
use crate::layer::{FOLDER, Layer};
use crate::lock::locked;
use crate::loss::Loss;
use crate::manifest::Manifest;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// What becomes of one segment's layers.
pub(crate) struct LayerChange<'a> {
    pub(crate) segment: &'a SegmentStore,
    pub(crate) old: &'a [Arc<Layer>],
    pub(crate) new: Vec<Arc<Layer>>,
    /// The segment's batches below this journal offset are in layers then.
    pub(crate) through_offset: u64,
    /// What of the segment is lost then; `None`: as before.
    pub(crate) loss: Option<Loss>,
}

impl<'a> LayerChange<'a> {
    /// One that changes nothing but layers.
    pub(crate) fn of(
        segment: &'a SegmentStore,
        old: &'a [Arc<Layer>],
        new: impl IntoIterator<Item = Arc<Layer>>,
    ) -> Self {
        LayerChange {
            segment,
            old,
            new: new.into_iter().collect(),
            through_offset: 0,
            loss: None,
        }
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
        let new = new.map(Arc::new);
        let change = LayerChange {
            through_offset,
            ..LayerChange::of(segment, old, new.clone())
        };
        self.commit_layers(&mut self.manifest.lock(), &[change]).map(|()| new)
    }

    /// Changes of different segments, all or none. One that was removed meanwhile gets nothing. `manifest` is the store's, under its
    /// lock: a memtable is written and layers are compacted at the same time, and what one adds, the other must not leave out.
    pub(crate) fn commit_layers(&self, manifest: &mut Manifest, changes: &[LayerChange<'_>]) -> Result<(), ReadError> {
        let (removed, changes): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.segment.is_removed());
        remove_unnamed(manifest, removed.iter().flat_map(|change| &change.new));
        if changes.is_empty() {
            return Ok(());
        }
        let (mut next, layers) = (
            manifest.clone(),
            Vec::from_iter(changes.iter().map(|change| change.layers())),
        );
        for (change, layers) in changes.iter().zip(&layers) {
            let known = next.segments.entry(change.segment.id).or_default();
            known.layers = layers.iter().map(|layer| layer.number).collect();
            known.through_offset = known.through_offset.max(change.through_offset);
            known.loss = change.loss.unwrap_or(known.loss);
        }
        let io = |error: std_io::Error| ReadError::io(Manifest::FILE, &error);
        let new = || changes.iter().flat_map(|change| &change.new);
        // One sync for the names of all new files.
        let named = new().next().map_or(Ok(()), |_| self.disk.sync_names(FOLDER));
        let named = named.map_err(|error| ReadError::io(FOLDER, &error));
        if let Err(error) = named.and_then(|()| next.prepare(&*self.disk).map_err(io)) {
            remove_unnamed(manifest, new());
            return Err(error);
        }
        // From here on the manifest on the disk may name the new layers.
        if let Err(error) = Manifest::replace(&*self.disk) {
            let unnamed = new().map(|layer| layer.number).filter(|layer| !manifest.names(*layer));
            locked(&self.unopened_layers).extend(unnamed);
            return Err(io(error));
        }
        *manifest = next;
        self.damage_saved.store(true, Ordering::Release);
        self.note_shared_layers(manifest);
        for (change, layers) in changes.iter().zip(layers) {
            change.segment.set_layers(layers);
            remove_unnamed(manifest, change.old);
        }
        if new().any(|layer| layer.is_sparse()) {
            self.sparse_arrivals.fetch_add(1, Ordering::Release);
        }
        Ok(())
    }

    /// Makes a change of the manifest that leaves the layers as they are. After an error, `manifest` is unchanged.
    pub(crate) fn change_manifest(
        &self,
        manifest: &mut Manifest,
        change: impl FnOnce(&mut Manifest),
    ) -> Result<(), ReadError> {
        let mut next = manifest.clone();
        change(&mut next);
        next.save(&*self.disk)
            .map_err(|error| ReadError::io(Manifest::FILE, &error))?;
        *manifest = next;
        self.damage_saved.store(true, Ordering::Release);
        Ok(())
    }

    /// The layers that several segments name.
    pub(crate) fn shared_layers(&self) -> Arc<BTreeSet<u64>> {
        locked(&self.shared_layers).clone()
    }

    /// After each change of which segment names which layer.
    pub(crate) fn note_shared_layers(&self, manifest: &Manifest) {
        *locked(&self.shared_layers) = Arc::new(manifest.shared_layers());
    }
}

/// The files of those that the manifest does not name go, once their last readers are done.
fn remove_unnamed<'a>(manifest: &Manifest, layers: impl IntoIterator<Item = &'a Arc<Layer>>) {
    let unnamed = layers.into_iter().filter(|layer| !manifest.names(layer.number));
    unnamed.for_each(|layer| layer.make_obsolete());
}
