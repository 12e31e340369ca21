//! Layers that several segments name: a fork begins with the files of its source, and none is copied.
//!
//! Invariants:
//! - A file goes when the manifest no longer names it for any segment.
//! - What is lost of a layer is lost to every segment that names it.

use std::collections::BTreeMap;
use std::sync::Arc;

use encryption::KeyUnavailable;
use units::{Lsn, SegmentId};

use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::layer::Layer;
use crate::layer_change::LayerChange;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// Memtables that share their syncs. Far fewer than the files that a disk keeps open: of one that is closed before its sync, a failed
/// write may go unreported.
pub(crate) const MEMTABLES_AT_ONCE_MAX: usize = 64;

/// A source and its heir.
type Pair = (Arc<SegmentStore>, Arc<SegmentStore>);

impl PageStore {
    /// For each source and heir: lets the heir name layers with everything that the source has synced, durably. They may lack versions
    /// that only reads below its answer need. The manifest is written as often for dozens as for one.
    pub fn share_layers(&self, pairs: &[(SegmentId, SegmentId)]) -> Vec<Result<Lsn, ReadError>> {
        let find = |(source, heir): &(SegmentId, SegmentId)| {
            let (source, heir) = (self.indexed_segment(*source)?, self.segment(*heir)?);
            self.writing_cipher(&heir).map(|_| (source, heir))
        };
        let mut pairs: Vec<Result<Pair, ReadError>> = pairs.iter().map(find).collect();
        let shared = self.write_sources(&pairs).and_then(|()| self.name_layers(&mut pairs));
        // After the layers were taken: they were materialized under this one or an earlier one.
        let materialization_point = |(source, _): Pair| {
            source.with_horizon(|horizon| horizon.map_or(Lsn::ZERO, Horizon::materialization_point))
        };
        let answer = |pair: Result<Pair, ReadError>| shared.clone().and(pair).map(materialization_point);
        pairs.into_iter().map(answer).collect()
    }

    fn write_sources(&self, pairs: &[Result<Pair, ReadError>]) -> Result<(), ReadError> {
        let sources = pairs.iter().flatten().map(|(source, _)| (source.id, &**source));
        let mut sources: Vec<&SegmentStore> = BTreeMap::from_iter(sources).into_values().collect();
        let _alone = self.writing.lock();
        // The first may be one that a full disk has left frozen.
        for _ in 0..2 {
            sources.retain(|source| source.memtable_bytes() != 0);
            for some in sources.chunks(MEMTABLES_AT_ONCE_MAX) {
                self.write_memtables_of(some, &|| ())?;
            }
        }
        Ok(())
    }

    /// A pair that cannot share becomes the error that says why.
    fn name_layers(&self, pairs: &mut [Result<Pair, ReadError>]) -> Result<(), ReadError> {
        let mut manifest = self.manifest.lock();
        let mut inherited = Vec::new();
        for pair in pairs {
            let Ok((source, heir)) = pair.clone() else { continue };
            match inheritance(&source, &heir) {
                Ok(layers) => inherited.push((heir, layers)),
                Err(error) => *pair = Err(error),
            }
        }
        // An heir that is asked again has some of them already.
        let changes = inherited
            .iter()
            .map(|(heir, layers)| LayerChange::of(heir, layers, layers.to_vec()));
        self.commit_layers(&mut manifest, &changes.collect::<Vec<_>>())?;
        inherited.iter().for_each(|(heir, _)| heir.note_late());
        Ok(())
    }

    /// The segments beside `segment` that name a layer.
    pub(crate) fn sharers(&self, layer: &Layer, segment: SegmentId) -> Vec<Arc<SegmentStore>> {
        let manifest = self.manifest.lock();
        let others = manifest.namers(layer.number).filter(|namer| *namer != segment);
        others.filter_map(|namer| self.segment(namer).ok()).collect()
    }
}

/// The layers that the heir is to get.
fn inheritance(source: &SegmentStore, heir: &SegmentStore) -> Result<Arc<Vec<Arc<Layer>>>, ReadError> {
    if let Some(removed) = [source, heir].into_iter().find(|segment| segment.is_removed()) {
        return Err(ReadError::UnknownSegment(removed.id));
    }
    let shared = source.layers();
    if source.is_damaged() || shared.iter().any(|layer| layer.is_corrupted()) {
        return Err(ReadError::Lost(source.id));
    }
    // The source's key may have been rotated after the heir's keys were copied.
    let cipher = heir.keys.cipher()?;
    match shared.iter().find_map(|layer| layer.foreign_key(&cipher)) {
        Some(key) => Err(KeyUnavailable::MissingKey(key).into()),
        None => Ok(shared),
    }
}
