//! What the store holds of one segment: memtables, layers, and how far they may be materialized.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use engine::Engine;
use timeline::Path;
use units::{ForkKey, Lsn, Position, SegmentId};
use wire_format::message::VersionCursor;
use wire_format::{Batch, Item};

use crate::cipher::SegmentKeys;
use crate::config::StoreConfig;
use crate::error::ReadError;
use crate::horizon::Horizon;
use crate::index::{self, Fragments};
use crate::key::{Key, Value, Version, order};
use crate::layer::writer::LayerWriter;
use crate::layer::{BlockCache, Layer, both, search_layers};
use crate::lock::{Rank, Ranked, RankedGuard, locked};
use crate::loss::{Damage, Loss};
use crate::marks::{Marks, MarksMemory};
use crate::memtable::{Memtable, VERSION_BYTES};
use crate::search::{Depth, Search, View};

/// Arrivals that are indexed together. They count twice as memory meanwhile.
const BATCHES_AT_ONCE: usize = 8;

/// What indexing has come to.
pub(crate) struct Indexed {
    fragments: Fragments,
    /// Every batch below this journal offset is in a memtable or a layer.
    through_offset: u64,
    /// Every batch below this journal offset was looked at. Pieces of a record that goes on behind it are in no memtable yet.
    pub(crate) looked_through: u64,
    /// The highest position of all versions.
    newest: Position,
    /// Until the segment is unlocked: the offsets and positions of the recovered batches that are in no layer.
    pub(crate) unread: Option<Vec<(u64, Position)>>,
}

impl Indexed {
    /// Whether a record that began below this journal offset lacks its end.
    pub(crate) fn has_record_from_before(&self, end: u64) -> bool {
        self.fragments.oldest_offset().is_some_and(|oldest| oldest < end)
    }
}

#[derive(Default)]
pub(crate) struct Memtables {
    pub(crate) active: Memtable,
    /// Being written out as a layer.
    pub(crate) frozen: Option<Arc<Memtable>>,
}

impl Memtables {
    /// The active one, and the frozen one if there is one.
    pub(crate) fn both(&self) -> impl Iterator<Item = &Memtable> {
        std::iter::once(&self.active).chain(self.frozen.as_deref())
    }
}

/// One segment's versions.
pub(crate) struct SegmentStore {
    pub(crate) id: SegmentId,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) keys: SegmentKeys,
    pub(crate) page_bytes: usize,
    /// Whether something that it once held is lost: it makes no pages then.
    damaged: AtomicBool,
    /// What. Changed by the thread that holds the manifest.
    damage: Mutex<Damage>,
    /// It is not wanted any more: nothing of it is written down again.
    removed: AtomicBool,
    /// What comes from the layers of peers and is no layer yet.
    pub(crate) incoming: Ranked<Incoming>,
    /// Synced, but not indexed. Apart from `indexed`, so that handing over never waits for indexing.
    pub(crate) arrivals: Mutex<Vec<(u64, Arc<Batch>)>>,
    /// About how much memory the arrivals and both memtables take. An append reads it, and must not wait for the memtables' lock.
    held_bytes: AtomicUsize,
    /// Held while arrivals are indexed: the thread that holds it next finds all of them in the memtable. After a panic meanwhile nobody
    /// does: see [`SegmentStore::indexed`].
    indexed: Ranked<Indexed>,
    pub(crate) memtables: RwLock<Memtables>,
    layers: RwLock<Arc<Vec<Arc<Layer>>>>,
    horizon: Mutex<Option<Horizon>>,
    /// Batches up to here need not stay in the journal, although the horizon does not cover them.
    unneeded_lsn: AtomicU64,
    generation: AtomicU64,
    marks: MarksMemory,
}

impl SegmentStore {
    pub(crate) fn new(
        id: SegmentId,
        engine: Arc<dyn Engine>,
        keys: SegmentKeys,
        config: &StoreConfig,
        layers: Vec<Arc<Layer>>,
        through_offset: u64,
        loss: Loss,
    ) -> SegmentStore {
        let indexed = Indexed {
            fragments: Fragments::new(config.fragment_bytes_max),
            through_offset,
            looked_through: through_offset,
            unread: None,
            newest: layers
                .iter()
                .map(|layer| layer.extent.newest())
                .max()
                .unwrap_or_default(),
        };
        SegmentStore {
            id,
            page_bytes: engine.id().page_bytes(),
            engine,
            keys,
            damaged: AtomicBool::new(loss != Loss::Nothing),
            damage: Mutex::new(Damage::at_start(loss)),
            removed: AtomicBool::new(false),
            incoming: Ranked::new(Rank::Incoming, Incoming::default()),
            arrivals: Mutex::default(),
            held_bytes: AtomicUsize::new(0),
            indexed: Ranked::new(Rank::Indexed, indexed),
            memtables: RwLock::default(),
            layers: RwLock::new(Arc::new(layers)),
            horizon: Mutex::default(),
            unneeded_lsn: AtomicU64::new(0),
            generation: AtomicU64::new(0),
            marks: MarksMemory::default(),
        }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    /// It is not wanted any more.
    pub(crate) fn mark_removed(&self) {
        self.removed.store(true, Ordering::Release);
    }

    /// See [`Fragments::whole_through`].
    pub(crate) fn whole_through(&self, path: &Path, through: Position) -> Position {
        self.indexed().fragments.whole_through(path, through)
    }

    /// Versions came that lie below others.
    pub(crate) fn note_late(&self) {
        self.marks.note_more();
        self.generation.fetch_add(1, Ordering::Release);
    }

    /// What of it is lost.
    pub(crate) fn damage(&self) -> Damage {
        locked(&self.damage).clone()
    }

    /// Something was found lost, or is no longer: answers with what the manifest has to remember.
    pub(crate) fn change_damage(&self, change: impl FnOnce(&mut Damage)) -> Loss {
        let mut damage = locked(&self.damage);
        change(&mut damage);
        let loss = damage.loss();
        self.damaged.store(loss != Loss::Nothing, Ordering::Release);
        loss
    }

    /// Batches that are durable, but not indexed yet: indexing is not on the way of an acknowledgement. A tail finds them in the
    /// journal.
    pub(crate) fn add_arrival(&self, offset: u64, batch: Arc<Batch>) {
        if self.is_tail() {
            return;
        }
        let mut arrivals = locked(&self.arrivals);
        self.held_bytes.fetch_add(batch_bytes(&batch), Ordering::Relaxed);
        arrivals.push((offset, batch));
    }

    /// What was taken to be indexed when a panic came is in no memtable: every page made without it would be wrong, and the
    /// journal that still has it must not go. So the panic spreads to the next thread.
    pub(crate) fn indexed(&self) -> RankedGuard<'_, Indexed> {
        let indexed = self.indexed.lock();
        assert!(!self.indexed.is_poisoned(), "no batch was lost while it was indexed");
        indexed
    }

    /// What has arrived below `end`, and whether that was all. Nothing above: a record may not be in a memtable that is written
    /// out as one that ends at `end`, and its last piece above.
    fn take_arrivals(&self, end: u64) -> (Vec<(u64, Arc<Batch>)>, bool) {
        let mut arrivals = locked(&self.arrivals);
        let taken: Vec<_> = match arrivals.last() {
            Some((last, _)) if *last < end => std::mem::take(&mut *arrivals),
            _ => {
                let below = arrivals.partition_point(|(offset, _)| *offset < end);
                arrivals.drain(..below).collect()
            }
        };
        (taken, arrivals.is_empty())
    }

    /// Arrivals that were taken no longer count as memory.
    fn release_arrivals(&self, arrivals: &[(u64, Arc<Batch>)]) {
        let bytes = arrivals.iter().map(|(_, batch)| batch_bytes(batch)).sum();
        self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Indexes what has arrived. `end` is the journal offset below which everything was handed over. Not for a tail, which has
    /// [`PageStore::index_whole_tail`](crate::PageStore::index_whole_tail).
    pub(crate) fn index_arrivals(&self, end: u64) {
        let mut indexed = self.indexed();
        if self.is_tail() {
            // What came before it was known to be one.
            self.release_arrivals(&self.take_arrivals(u64::MAX).0);
            return;
        }
        if indexed.unread.is_some() {
            return;
        }
        // Before the arrivals are taken: if none is left, everything that it covers has been indexed afterwards.
        let horizon = indexed.fragments.oldest_offset().and_then(|_| self.horizon());
        let (arrivals, all) = self.take_arrivals(end);
        for some in arrivals.chunks(BATCHES_AT_ONCE) {
            self.add_batches(&mut indexed, some);
            self.release_arrivals(some);
        }
        self.index(&mut indexed, &[], end, horizon.filter(|_| all));
    }

    /// Indexes batches, with which every one below the journal offset `end` was looked at, and everything that `covered` covers.
    pub(crate) fn index(
        &self,
        indexed: &mut Indexed,
        arrivals: &[(u64, Arc<Batch>)],
        end: u64,
        covered: Option<Horizon>,
    ) {
        self.add_batches(indexed, arrivals);
        if let Some(horizon) = covered {
            indexed.fragments.drop_finished(&horizon);
        }
        let through = indexed.fragments.oldest_offset().unwrap_or(end).min(end);
        indexed.through_offset = indexed.through_offset.max(through);
        indexed.looked_through = indexed.looked_through.max(end);
    }

    /// Adds the versions of these batches to the active memtable.
    fn add_batches(&self, indexed: &mut Indexed, arrivals: &[(u64, Arc<Batch>)]) {
        let mut versions = Vec::new();
        for (offset, batch) in arrivals {
            index::versions(&*self.engine, batch, *offset, &mut indexed.fragments, |key, version| {
                if let Value::Unreadable(what) = &version.value {
                    let what = String::from_utf8_lossy(what);
                    tracing::error!(segment = %self.id, at = %version.position, %what, "store.index: unreadable record");
                }
                versions.push((key, version));
            });
        }
        if versions.is_empty() {
            return;
        }
        let newest = versions.iter().map(|(_, version)| version.position).max();
        let marks = versions.iter().any(|(key, _)| MarksMemory::are_of(key));
        let late = versions.iter().any(|(_, version)| version.position <= indexed.newest);
        indexed.newest = indexed.newest.max(newest.unwrap_or_default());
        let mut memtables = self.memtables.write().unwrap_or_else(PoisonError::into_inner);
        let bytes_before = memtables.active.bytes;
        memtables.active.extend(versions);
        self.held_bytes
            .fetch_add(memtables.active.bytes - bytes_before, Ordering::Relaxed);
        // After they are there, and before anyone can see them.
        if marks {
            self.marks.note_more();
        }
        if late {
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    pub(crate) fn layers(&self) -> Arc<Vec<Arc<Layer>>> {
        self.layers.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// No flush header that the path sees lies above this.
    pub(crate) fn headers_end(&self, path: &Path) -> Lsn {
        let memtables = self.memtables.read().unwrap_or_else(PoisonError::into_inner);
        let headers = memtables
            .both()
            .filter_map(|memtable| memtable.versions.get(&Key::FlushHeader));
        let in_memtables = headers.flatten().map(|header| path.reach(header.position).lsn);
        let layers = self.layers();
        let in_layers = layers.iter().map(|layer| layer.extent.reach(path));
        in_memtables.chain(in_layers).max().unwrap_or(Lsn::ZERO)
    }

    pub(crate) fn set_layers(&self, layers: Vec<Arc<Layer>>) {
        *self.layers.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(layers);
    }

    pub(crate) fn horizon(&self) -> Option<Horizon> {
        locked(&self.horizon).clone()
    }

    /// Answers what `look` says of the horizon.
    pub(crate) fn with_horizon<T>(&self, look: impl FnOnce(Option<&Horizon>) -> T) -> T {
        look(locked(&self.horizon).as_ref())
    }

    pub(crate) fn set_horizon(&self, horizon: Horizon) {
        *locked(&self.horizon) = Some(horizon);
    }

    /// An error if versions as of `read_point` may have been materialized, as background work does whenever it likes: what was just read
    /// may lack some. A reader's floor keeps that from happening, but not on a copy that could only show it less, and went on
    /// meanwhile.
    pub(crate) fn check_not_materialized(&self, read_point: Lsn) -> Result<(), ReadError> {
        let materialization_point =
            self.with_horizon(|horizon| horizon.map_or(Lsn::ZERO, Horizon::materialization_point));
        if read_point < materialization_point {
            return Err(ReadError::Materialized {
                read_point,
                through: materialization_point,
            });
        }
        Ok(())
    }

    pub(crate) fn set_unneeded(&self, through: Lsn) {
        self.unneeded_lsn.store(through.raw(), Ordering::Relaxed);
    }

    /// Up to where nobody wants batches from the journal, once they are in layers; `None`: that is not known yet.
    pub(crate) fn unneeded_through(&self) -> Option<Lsn> {
        let recycled = self.with_horizon(|horizon| Some(horizon?.recycle_through.lsn))?;
        Some(recycled.max(Lsn::from_raw(self.unneeded_lsn.load(Ordering::Relaxed))))
    }

    pub(crate) fn memtable_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Every batch below this journal offset is in a memtable or a layer.
    pub(crate) fn indexed_through(&self) -> u64 {
        self.indexed().through_offset
    }

    /// Makes the active memtable the one to write out, unless one is being written already. A memtable without versions is worth
    /// it, too, if it says that the journal is not needed beyond `layered_through`.
    pub(crate) fn freeze(&self, layered_through: u64) -> Option<Arc<Memtable>> {
        let indexed = self.indexed();
        let mut memtables = self.memtables.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(frozen) = &memtables.frozen {
            return Some(frozen.clone());
        }
        if memtables.active.versions.is_empty() && indexed.through_offset <= layered_through {
            return None;
        }
        let mut frozen = std::mem::take(&mut memtables.active);
        frozen.through_offset = indexed.through_offset;
        let frozen = Arc::new(frozen);
        memtables.frozen = Some(frozen.clone());
        Some(frozen)
    }

    pub(crate) fn thaw(&self) {
        let frozen = self
            .memtables
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .frozen
            .take();
        // Without the lock: to free a memtable takes longer than a read or a commit may wait.
        let freed_bytes = frozen.map_or(0, |frozen| frozen.bytes);
        self.held_bytes.fetch_sub(freed_bytes, Ordering::Relaxed);
    }

    /// Every version of `key` above `after` that the path sees at or below `read_point`, oldest first, each position once.
    pub(crate) fn visible(
        &self,
        key: &Key,
        path: &Path,
        after: Position,
        read_point: Lsn,
        cache: &BlockCache,
    ) -> Result<Vec<Version>, ReadError> {
        self.versions_of(key, after, Some(View { path, read_point }), Depth::All, cache)
    }

    /// The versions of `key` above `after` that the view sees, oldest first, each once.
    pub(crate) fn versions_of(
        &self,
        key: &Key,
        after: Position,
        view: Option<View<'_>>,
        depth: Depth,
        cache: &BlockCache,
    ) -> Result<Vec<Version>, ReadError> {
        let mut search = Search {
            key,
            after,
            view,
            depth,
            found: Vec::new(),
            blocks_count: 0,
            is_readers: false,
        };
        self.search(&mut search, cache).map(|()| search.found)
    }

    /// Offers the search the versions of all memtables and layers, and orders what it has found.
    pub(crate) fn search(&self, search: &mut Search<'_>, cache: &BlockCache) -> Result<(), ReadError> {
        {
            // Memtables before layers: what moves from one to the other in between is seen twice, never missed.
            let memtables = self.memtables.read().unwrap_or_else(PoisonError::into_inner);
            let key = search.key;
            let of_key = memtables.both().filter_map(|memtable| memtable.versions.get(key));
            of_key.flatten().for_each(|version| search.offer(version));
        }
        search_layers(&self.layers(), search, cache)?;
        order(&mut search.found);
        Ok(())
    }

    /// The versions that the memtables have of the pages `first` through `last` of one fork, sorted by block.
    pub(crate) fn recent_versions(&self, (first, last): (&Key, &Key)) -> Vec<(u32, Version)> {
        let mut found = Vec::new();
        let memtables = self.memtables.read().unwrap_or_else(PoisonError::into_inner);
        for (key, versions) in memtables
            .both()
            .flat_map(|memtable| memtable.versions.range(first..=last))
        {
            if let Key::Page(page) = key {
                found.extend(versions.iter().map(|version| (page.block, version.clone())));
            }
        }
        drop(memtables);
        found.sort_by_key(|(block, _)| *block);
        found
    }

    /// What ends pages of a fork, and what nobody could read.
    pub(crate) fn marks(&self, fork: ForkKey, cache: &BlockCache) -> Result<Arc<Marks>, ReadError> {
        self.marks.of(fork, || {
            let every = |key: &Key| self.versions_of(key, Position::ZERO, None, Depth::All, cache);
            let ends = both(every(&Key::Truncation(fork)), || every(&Key::drop_of(fork.relation)));
            let ((mut truncations, drops), unreadable) = both(ends, || every(&Key::Unreadable))?;
            truncations.extend(drops);
            Ok(Marks {
                truncations,
                unreadable,
            })
        })
    }

    /// Counts how often a version came late, below another one. What was made of versions is as good as made now while this
    /// is the same: every version that it missed lies above the newest that it has.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }
}

/// Bytes that the versions of a batch will take, about.
pub(crate) fn batch_bytes(batch: &Batch) -> usize {
    let item_bytes = |item: &Item| match item {
        Item::Record { bytes, .. } | Item::Fragment { bytes, .. } => bytes.len(),
        Item::Image { page, .. } => page.len(),
    };
    let items: usize = batch.items.iter().map(item_bytes).sum();
    let header_versions = batch.header.as_ref().map_or(0, |header| 1 + header.catalog.len());
    items + (batch.items.len() + header_versions) * VERSION_BYTES
}

/// A pass, as far as it has come.
#[derive(Default)]
pub(crate) struct Incoming {
    pub(crate) pass: u64,
    /// Something of it is lost.
    pub(crate) failed: bool,
    /// Its unfinished layers had an outdated key and were deleted. Its next part fails.
    pub(crate) is_cancelled: bool,
    /// What comes next of each part; `None`: it is done.
    pub(crate) parts: BTreeMap<u32, Option<VersionCursor>>,
    pub(crate) writers: Vec<Option<LayerWriter>>,
}
