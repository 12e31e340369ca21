//! Layers that several segments name: a fork begins with the files of its source, and none is copied.
//!
//! Invariants:
//! - A file goes when the manifest no longer names it for any segment.
//! - What is lost of a layer is lost to every segment that names it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use units::{Lsn, SegmentId};

use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::layer::Layer;
use crate::manifest::Manifest;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

impl PageStore {
    /// Lets `heir` name layers with everything that `source` has synced, durably. They may lack versions that only reads below the
    /// answer need.
    pub fn share_layers(&self, source: SegmentId, heir: SegmentId) -> Result<Lsn, ReadError> {
        let (source, heir) = (self.indexed_segment(source)?, self.segment(heir)?);
        {
            let _alone = self.writing.lock();
            // The first may be one that a full disk has left frozen.
            for _ in 0..2 {
                if source.table_bytes() != 0 {
                    self.write_table(&source, &|| ())?;
                }
            }
        }
        let mut manifest = self.manifest.lock();
        if let Some(removed) = [&source, &heir].into_iter().find(|segment| segment.is_removed()) {
            return Err(ReadError::UnknownSegment(removed.id));
        }
        let (shared, mut layers) = (source.layers(), heir.layers().to_vec());
        if source.is_damaged() || shared.iter().any(|layer| layer.is_rotten()) {
            return Err(ReadError::Lost(source.id));
        }
        layers.retain(|own| !shared.iter().any(|layer| layer.number == own.number));
        layers.extend(shared.iter().cloned());
        let mut next = manifest.clone();
        next.segments.entry(heir.id).or_default().layers = layers.iter().map(|layer| layer.number).collect();
        let io = |error| ReadError::io(Manifest::FILE, &error);
        next.save(&*self.disk).map_err(io)?;
        *manifest = next;
        self.damage_saved.store(true, Ordering::Release);
        heir.set_layers(layers);
        heir.note_late();
        // After the layers were taken: they were folded under this one or an earlier one.
        Ok(source.with_horizon(|horizon| horizon.map_or(Lsn::ZERO, Horizon::fold_point)))
    }

    /// The segments beside `segment` that name a layer.
    pub(crate) fn sharers(&self, layer: &Layer, segment: SegmentId) -> Vec<Arc<SegmentStore>> {
        let manifest = self.manifest.lock();
        let others = manifest.namers(layer.number).filter(|namer| *namer != segment);
        others.filter_map(|namer| self.segment(namer).ok()).collect()
    }
}
