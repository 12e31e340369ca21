//! Which piece of an archive is fetched next, and what becomes of its bytes. The store asks no archive itself.
//!
//! Invariant: only bytes with the checksums that the layer's index names get into the layer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use units::SegmentId;
use wire_format::versions::Origin;

use crate::error::ReadError;
use crate::layer::{Claim, Layer};
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// A piece, or a part of one, that its holder is to fetch. Dropped before it is here, it is given out again.
pub struct Fetch {
    layer: Arc<Layer>,
    claim: Claim,
    is_here: bool,
}

impl Fetch {
    /// Where it begins.
    pub fn origin(&self) -> Origin {
        self.claim.blocks.origin
    }

    /// The number of its layer.
    pub fn layer(&self) -> u64 {
        self.layer.number
    }

    /// How long it is.
    pub fn bytes(&self) -> u64 {
        self.claim.blocks.bytes
    }

    fn of(layer: &Arc<Layer>, claim: Claim) -> Fetch {
        Fetch {
            layer: layer.clone(),
            claim,
            is_here: false,
        }
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        if !self.is_here {
            self.layer.give_back(&self.claim);
        }
    }
}

impl PageStore {
    fn sparse_layers(&self) -> Vec<Arc<Layer>> {
        let mut layers = Vec::new();
        for segment in self.all_segments() {
            // A corrupt one is replaced with what peers have.
            let is_to_be_filled = |layer: &&Arc<Layer>| layer.is_sparse() && !layer.is_corrupted();
            layers.extend(segment.layers().iter().filter(is_to_be_filled).cloned());
        }
        layers
    }

    /// Whether anything is still to be fetched. Once nothing is, no layer is looked at until a sparse one arrives.
    pub fn has_unfetched(&self) -> bool {
        let arrivals = self.sparse_arrivals.load(Ordering::Acquire);
        if arrivals <= self.fetched_arrivals.load(Ordering::Relaxed) {
            return false;
        }
        let is_any = !self.sparse_layers().is_empty();
        if !is_any {
            self.fetched_arrivals.fetch_max(arrivals, Ordering::Relaxed);
        }
        is_any
    }

    /// Whether something of the layer of this number is still to be fetched: it is neither whole, nor corrupt, nor removed.
    pub fn is_unfetched(&self, layer: u64) -> bool {
        self.sparse_layers().iter().any(|sparse| sparse.number == layer)
    }

    /// Bytes of a segment's layers that are still to be fetched.
    pub fn unfetched_bytes(&self, segment: SegmentId) -> u64 {
        let layers = self.segment(segment).map(|segment| segment.layers());
        layers.map_or(0, |layers| layers.iter().map(|layer| layer.unfetched_bytes()).sum())
    }

    /// Blocks for lack of which a read has failed.
    pub fn awaited_fetch(&self) -> Option<Fetch> {
        let layers = self.sparse_layers();
        layers
            .iter()
            .find_map(|layer| Some(Fetch::of(layer, layer.claim_awaited()?)))
    }

    /// Any other piece. Small layers come first, since every read looks into each layer; those that fail come last.
    pub fn next_fetch(&self) -> Option<Fetch> {
        let mut layers = self.sparse_layers();
        // The blocks of a volume without its keys could not be verified.
        layers.retain(|layer| layer.is_authenticated());
        layers.sort_by_cached_key(|layer| (layer.fetch_failures(), layer.file_bytes));
        layers
            .iter()
            .find_map(|layer| Some(Fetch::of(layer, layer.claim_absent()?)))
    }

    /// `true`: the piece was fetched before, and is here. It is written again: after a sync that failed, what the operating system
    /// gives of a file need not be on the disk.
    pub fn find_fetched(&self, fetch: &mut Fetch) -> Result<bool, ReadError> {
        let found = self.noting_fetch_loss(fetch, fetch.layer.read_piece(&fetch.claim.blocks))?;
        found.map_or(Ok(false), |found| self.take_fetched(fetch, &found))
    }

    /// Takes what the archive gave. `false`: those are not the piece's bytes, and nothing has changed.
    pub fn take_fetched(&self, fetch: &mut Fetch, bytes: &[u8]) -> Result<bool, ReadError> {
        if !self.noting_fetch_loss(fetch, fetch.layer.is_piece(&fetch.claim.blocks, bytes))? {
            return Ok(false);
        }
        let written = fetch.layer.write_piece(&fetch.claim.blocks, bytes);
        // Its segments may have been removed meanwhile, and the write made their file again. A segment goes before its files do, so
        // only without one does a read wait for the manifest, which is locked over syncs.
        let has_it =
            |segment: &Arc<SegmentStore>| segment.layers().iter().any(|layer| layer.number == fetch.layer.number);
        if !self.all_segments().iter().any(has_it) && !self.manifest.lock().names(fetch.layer.number) {
            fetch.layer.make_obsolete();
        }
        written?;
        fetch.is_here = true;
        fetch.layer.note_here(&fetch.claim).map(|()| true)
    }

    /// A layer whose index or file is lost can never be filled: its segments are repaired from their peers.
    fn noting_fetch_loss<T>(&self, fetch: &Fetch, looked: Result<T, ReadError>) -> Result<T, ReadError> {
        looked.inspect_err(|error| {
            let namer = self.manifest.lock().namers(fetch.layer.number).next();
            if let Some(segment) = namer.and_then(|namer| self.segment(namer).ok()) {
                self.note_loss(&segment, std::slice::from_ref(&fetch.layer), error);
            }
        })
    }
}
