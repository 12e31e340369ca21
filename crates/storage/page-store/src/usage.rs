//! Estimates what a cluster's layer files are needed for, from evenly spaced samples of their versions.
//!
//! Invariant: a measurement changes nothing, and reads the same number of samples whatever the size of the cluster is.

use std::collections::BTreeMap;
use std::sync::Arc;

use units::{Lsn, SegmentId};
use wire_format::usage::{Usage, UsageAsked};

use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::key::{Key, Version};
use crate::layer::Layer;
use crate::search::{Depth, View};
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// A table's versions are adjacent in a layer, so the error of its share is about one sample for each layer.
const SAMPLES_COUNT: u64 = 200;

/// Why a version is kept. The strongest reason comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Live,
    History,
    Backup,
    Replication,
    Clones,
    None,
}

/// A layer, and all segments that name it.
type Named = (Arc<Layer>, Vec<Arc<SegmentStore>>);

impl PageStore {
    /// Measures the layers of a cluster. Those that cannot be read, or are still to be fetched from a backup, count as live.
    pub fn measure_usage(&self, asked: &UsageAsked<SegmentId>) -> Result<Usage, ReadError> {
        let layers = self.layers_of(asked);
        let total_bytes: u64 = layers.iter().map(|(layer, _)| layer.file_bytes).sum();
        let (mut usage, step) = (Usage::default(), total_bytes.div_ceil(SAMPLES_COUNT).max(1));
        let mut start = 0;
        let mut shares = (0..total_bytes)
            .step_by(step as usize)
            .map(|from| from..total_bytes.min(from + step));
        let mut share = shares.next();
        for (layer, namers) in &layers {
            while let Some(bytes) = share.take_if(|bytes| bytes.start.midpoint(bytes.end) < start + layer.file_bytes) {
                let offset = bytes.start.midpoint(bytes.end) - start;
                *match self.need_at(asked, layer, namers, offset)? {
                    Need::Live => &mut usage.live,
                    Need::History => &mut usage.history,
                    Need::Backup => &mut usage.backup,
                    Need::Replication => &mut usage.replication,
                    Need::Clones => &mut usage.clones,
                    Need::None => &mut usage.reclaimable,
                } += bytes.end - bytes.start;
                share = shares.next();
            }
            start += layer.file_bytes;
        }
        Ok(usage)
    }

    fn layers_of(&self, asked: &UsageAsked<SegmentId>) -> Vec<Named> {
        let mut layers = BTreeMap::<u64, Named>::new();
        for segment in self.all_segments() {
            for layer in segment.layers().iter() {
                let (_, namers) = layers
                    .entry(layer.number)
                    .or_insert_with(|| (layer.clone(), Vec::new()));
                namers.push(segment.clone());
            }
        }
        let is_own = |(_, namers): &Named| {
            let has = |segments: &[SegmentId]| namers.iter().any(|namer| segments.contains(&namer.id));
            (has(&asked.current) || has(&asked.abandoned)) && !has(&asked.older)
        };
        layers.into_values().filter(is_own).collect()
    }

    fn need_at(
        &self,
        asked: &UsageAsked<SegmentId>,
        layer: &Layer,
        namers: &[Arc<SegmentStore>],
        offset: u64,
    ) -> Result<Need, ReadError> {
        let mut horizons = Vec::new();
        for namer in namers {
            let is_readable = !namer.is_damaged() && namer.layers().iter().all(|layer| layer.is_whole());
            match self.indexed_horizon(namer) {
                Some(horizon) if is_readable && self.try_unlock(namer)? => horizons.push((namer, horizon)),
                _ => return Ok(Need::Live),
            }
        }
        let Some((key, version)) = layer.version_near(offset)? else {
            return Ok(Need::None);
        };
        let mut strongest = Need::None;
        for (namer, horizon) in &horizons {
            let floor = horizon.materialization_point();
            let points = match namer.id {
                id if asked.current.contains(&id) => vec![
                    (Need::Live, Lsn::MAX),
                    (Need::History, asked.retained_from.max(floor)),
                    (Need::Backup, asked.unarchived_from.max(floor)),
                    (Need::Replication, floor),
                ],
                id if asked.abandoned.contains(&id) => vec![(Need::History, floor)],
                _ => vec![(Need::Clones, floor)],
            };
            for (need, point) in points {
                if need < strongest && self.is_needed_from(namer, horizon, (&key, &version), point)? {
                    strongest = need;
                }
            }
        }
        Ok(strongest)
    }

    /// Whether a read at or above `read_point` may need the version.
    fn is_needed_from(
        &self,
        segment: &SegmentStore,
        horizon: &Horizon,
        (key, version): (&Key, &Version),
        read_point: Lsn,
    ) -> Result<bool, ReadError> {
        let (path, position) = (&horizon.path, version.position);
        if horizon.has_abandoned(position) || horizon.has_discarded(position) {
            return Ok(false);
        }
        // A tail has only log, from which no page of the present is read.
        if segment.is_tail() || read_point < position.lsn {
            return Ok(read_point != Lsn::MAX);
        }
        let later = |depth| segment.versions_of(key, position, Some(View { path, read_point }), depth, &self.blocks);
        Ok(match key {
            Key::Page(page) => {
                let truncations = self.reading(path).truncations(segment, page.fork, read_point)?;
                truncations.last(page.block) < position && !later(Depth::Base)?.iter().any(Version::is_base)
            }
            Key::Catalog(_) | Key::FlushHeader => later(Depth::Newest)?.is_empty(),
            Key::Records(_) | Key::Flushes(_) => false,
            Key::Truncation(_) | Key::DatabaseDrop { .. } | Key::Unreadable => true,
        })
    }
}
