//! The store of one node: one journal, many segments.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use bytes::Bytes;
use encryption::KeyId;
use io::Disk;
use timeline::Path;
use units::{Lsn, PageKey, Position, SegmentId};
use wire_format::{CatalogEntry, CatalogKey, SentPage};

use crate::activity::{Activity, Counters};
use crate::catalog;
use crate::cipher::{Cipher, SegmentKeys};
use crate::config::StoreConfig;
use crate::engines::EngineChoice;
use crate::error::ReadError;
use crate::header::KeptHeader;
use crate::horizon::Horizon;
use crate::journal::{AppendError, Journal};
use crate::journal_batch::StoredBatch;
use crate::journal_entry::{EncodedEntry, JournalEntry, KIND_STATE, Meaning};
use crate::journal_files::JournalFiles;
use crate::key::{Key, Value, Version};
use crate::layer::writer::LayerWriter;
use crate::layer::{BlockCache, IndexCache, file_name};
use crate::lock::Ranked;
use crate::log_index::{RANGES_WITH_A_HEADER, Range};
use crate::loss::Loss;
use crate::manifest::Manifest;
use crate::read::{PageCache, PageVisitor, Reading, sent_page};
use crate::reserve::Reserve;
use crate::search::View;
use crate::segment_store::SegmentStore;

/// Memtables may outgrow their limit so many times before appending waits until one is written out.
pub(crate) const MEMTABLES_OVERRUN: usize = 2;
/// Appending measures the memtables so many times while as much log comes in as their limit is. It looks at every segment.
const MEASUREMENTS_PER_MEMTABLE: usize = 256;

/// The header of a flush, as recovery needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FlushedHeader {
    /// The flush.
    pub end: Position,
    /// The flush before it.
    pub previous: Position,
    /// How far the durable LSN may go with it.
    pub boundary: Lsn,
    /// The writer's wall clock, in microseconds since 1970.
    pub written_at_us: u64,
    /// The engine's marks.
    pub marks: Bytes,
}

/// How full the store is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreStatus {
    /// Bytes in the journal's files.
    pub journal_bytes: u64,
    /// Bytes that memtables hold.
    pub memtable_bytes: u64,
    /// Bytes of cached blocks and pages.
    pub cache_bytes: u64,
    /// Bytes of all layer files: one that several segments name counts once.
    pub layer_file_bytes: u64,
    /// Dead bytes in the layers that are due to be rewritten.
    pub reclaimable_bytes: u64,
    /// Layer files of all segments.
    pub layers_count: usize,
    /// Why the journal takes nothing more, if so.
    pub closed: Option<String>,
}

/// A storage node's files. Every function may be called from any thread; reads never wait for a sync.
pub struct PageStore {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) engines: Box<dyn EngineChoice>,
    pub(crate) config: StoreConfig,
    pub(crate) blocks: BlockCache,
    pub(crate) indexes: Arc<IndexCache>,
    pub(crate) pages: PageCache,
    /// Held over writes and syncs: only by who appends.
    pub(crate) journal: Ranked<Journal>,
    pub(crate) reserve: Arc<Reserve>,
    pub(crate) journal_files: Arc<Ranked<JournalFiles>>,
    /// Everything below this journal offset was handed to the segments.
    pub(crate) handed_over: AtomicU64,
    /// See [`PageStore::limit_compactions`].
    pub(crate) compaction_bytes_max: AtomicU64,
    /// Bytes that were to be appended since the memtables were last found to have room.
    pub(crate) unmeasured_bytes: AtomicUsize,
    pub(crate) segments: RwLock<BTreeMap<SegmentId, Arc<SegmentStore>>>,
    pub(crate) manifest: Ranked<Manifest>,
    /// Mirrors [`Manifest::shared_layers`], which goes through all layers.
    pub(crate) shared_layers: Mutex<Arc<BTreeSet<u64>>>,
    /// Counts the changes that may have brought sparse layers; the opening is the first.
    pub(crate) sparse_arrivals: AtomicU64,
    /// So many of them have left nothing to fetch.
    pub(crate) fetched_arrivals: AtomicU64,
    /// Whether the manifest on the disk knows of everything that was found lost.
    pub(crate) damage_saved: AtomicBool,
    pub(crate) damage_listener: Box<dyn Fn() + Send + Sync>,
    pub(crate) counters: Counters,
    /// Held while a memtable is written out, by any thread: one at a time.
    pub(crate) writing: Ranked<()>,
    /// Held while layers are compacted or journal files removed.
    pub(crate) compaction: Ranked<()>,
    /// Held while journal files are removed or written anew: taken after `compaction`, which takes long, or without it.
    pub(crate) recycling: Ranked<()>,
    /// For each new key, the offset below which all journal files are to be deleted.
    pub(crate) purges: Mutex<BTreeMap<KeyId, u64>>,
    /// Layers that no segment has open, but that the manifest on the disk may name.
    pub(crate) unopened_layers: Mutex<BTreeSet<u64>>,
}

impl PageStore {
    pub(crate) fn segment(&self, segment: SegmentId) -> Result<Arc<SegmentStore>, ReadError> {
        let segments = self.segments.read().unwrap_or_else(PoisonError::into_inner);
        segments
            .get(&segment)
            .cloned()
            .ok_or(ReadError::UnknownSegment(segment))
    }

    /// For a new layer.
    pub(crate) fn layer_writer(&self, segment: &SegmentStore) -> Result<LayerWriter, ReadError> {
        let (disk, indexes, cipher) = (self.disk.clone(), self.indexes.clone(), self.writing_cipher(segment)?);
        Ok(LayerWriter::new(
            disk,
            indexes,
            cipher,
            self.next_layer(),
            &self.config,
            segment.page_bytes,
        ))
    }

    pub(crate) fn all_segments(&self) -> Vec<Arc<SegmentStore>> {
        let segments = self.segments.read().unwrap_or_else(PoisonError::into_inner);
        segments.values().cloned().collect()
    }

    /// Journals the entries, in order. They count once [`PageStore::sync`] has returned. If memtables are written out much more
    /// slowly than log comes in, the caller is made to help: memory stays bounded.
    pub fn append(&self, entries: &[JournalEntry]) -> Result<(), AppendError> {
        self.make_room(entries.iter().map(JournalEntry::plain_bytes).sum())?;
        let (mut journal, encoded) = loop {
            let generation = self.config.keyring.generation();
            let encoded: Vec<_> = entries
                .iter()
                .map(|entry| self.encode(entry))
                .collect::<Result<_, _>>()?;
            let journal = self.journal.lock();
            // An entry with an old key must not follow the beginning of a purge.
            if generation == self.config.keyring.generation() {
                break (journal, encoded);
            }
        };
        journal.append(&encoded)?;
        for entry in entries {
            if let JournalEntry::State { segment, bytes } = entry {
                if bytes.is_empty() {
                    self.forget_segment(*segment);
                    continue;
                }
                let known = self
                    .segments
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .contains_key(segment);
                if !known {
                    let owner = self.engines.owner_of(bytes);
                    let (volume, engine) = owner.expect("the node makes segments of its own engines only");
                    let store = Arc::new(SegmentStore::new(
                        *segment,
                        engine,
                        SegmentKeys::new(&self.config.keyring, volume, None),
                        &self.config,
                        Vec::new(),
                        journal.synced,
                        Loss::Nothing,
                    ));
                    let mut segments = self.segments.write().unwrap_or_else(PoisonError::into_inner);
                    segments.insert(*segment, store);
                }
            }
        }
        Ok(())
    }

    fn encode(&self, entry: &JournalEntry) -> Result<EncodedEntry, ReadError> {
        match entry {
            JournalEntry::State { segment, bytes } => {
                Ok(EncodedEntry::new(*segment, (KIND_STATE, bytes.clone()), Meaning::State))
            }
            JournalEntry::Batch { segment, batch } => {
                let cipher = match self.segment(*segment) {
                    Ok(known) => self.writing_cipher(&known)?,
                    // An earlier entry of this append creates the segment.
                    Err(_) => Cipher::of(&self.config.keyring, batch.batch().volume)?,
                };
                let stored = StoredBatch::new(*segment, batch, &cipher);
                Ok(EncodedEntry::new(
                    *segment,
                    stored.encode(),
                    Meaning::Batch(batch.batch().clone()),
                ))
            }
        }
    }

    /// Makes everything appended durable, and readable.
    pub fn sync(&self) -> Result<(), AppendError> {
        let mut journal = self.journal.lock();
        journal.sync()?;
        for (segment, offset, batch) in journal.take_synced() {
            if let Ok(store) = self.segment(segment) {
                store.add_arrival(offset, batch);
            }
        }
        self.handed_over.store(journal.synced, Ordering::Release);
        Ok(())
    }

    /// Its files go with the next steps of background work.
    fn forget_segment(&self, segment: SegmentId) {
        let mut segments = self.segments.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(removed) = segments.remove(&segment) {
            removed.mark_removed();
        }
    }

    fn make_room(&self, bytes: usize) -> Result<(), AppendError> {
        let unmeasured = self.unmeasured_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if unmeasured < self.config.memtable_bytes_max / MEASUREMENTS_PER_MEMTABLE {
            return Ok(());
        }
        let memtable_bytes_limit = MEMTABLES_OVERRUN * self.config.memtable_bytes_max;
        while memtable_bytes_limit <= self.memtable_bytes(&self.all_segments()) {
            // It writes nothing if a flush that is already running frees enough.
            if !self.write_due_memtables(memtable_bytes_limit, &|| ())? {
                break;
            }
        }
        self.unmeasured_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// The segment's state as the journal has it.
    pub fn last_state(&self, segment: SegmentId) -> Option<Bytes> {
        self.journal.lock().states.get(&segment).cloned()
    }

    /// Indexes what was synced since the last time. Reads do it by themselves; doing it when there is time spares them. Most of what
    /// a tail has is never looked into.
    pub fn index_arrivals(&self) {
        let end = self.handed_over.load(Ordering::Acquire);
        for segment in self.all_segments() {
            segment.index_arrivals(end);
        }
    }

    pub(crate) fn indexed_segment(&self, segment: SegmentId) -> Result<Arc<SegmentStore>, ReadError> {
        let end = self.handed_over.load(Ordering::Acquire);
        let segment = self.segment(segment)?;
        self.unlock(&segment)?;
        if segment.is_damaged() {
            return Err(ReadError::Lost(segment.id));
        }
        segment.index_arrivals(end);
        if segment.is_tail() {
            match self.index_whole_tail(&segment) {
                // A read needs no room on the disk. The rest stays in memory, and the journal cannot grow meanwhile.
                Err(ReadError::DiskFull { .. }) => self.index_tail(&segment, end, usize::MAX).map(drop)?,
                indexed => indexed?,
            }
        }
        Ok(segment)
    }

    /// `count` pages of one fork from `first` on, as of the read point. Zeros where nothing was ever written.
    pub fn read_pages(
        &self,
        segment: SegmentId,
        path: &Path,
        read_point: Lsn,
        first: PageKey,
        count: u32,
    ) -> Result<Vec<SentPage>, ReadError> {
        if count == 1 {
            return self.read_page_list(segment, path, read_point, &[first]);
        }
        let mut pages = Vec::new();
        self.visit_pages(segment, path, read_point, first, count, &mut |_, page| {
            pages.push(sent_page(page.to_vec()));
            ControlFlow::Continue(())
        })?;
        Ok(pages)
    }

    /// Scattered pages as of the read point, in the order of `keys`.
    pub fn read_page_list(
        &self,
        segment: SegmentId,
        path: &Path,
        read_point: Lsn,
        keys: &[PageKey],
    ) -> Result<Vec<SentPage>, ReadError> {
        let segment = self.indexed_segment(segment)?;
        let pages = self.reading(path).page_list(&segment, keys, read_point);
        self.noting_loss(&segment, pages)
    }

    /// Lends the pages of [`PageStore::read_pages`] to `visit` in block order, without allocating them. No lock is held while it runs.
    pub fn visit_pages(
        &self,
        segment: SegmentId,
        path: &Path,
        read_point: Lsn,
        first: PageKey,
        count: u32,
        visit: &mut PageVisitor<'_>,
    ) -> Result<(), ReadError> {
        let segment = self.indexed_segment(segment)?;
        let visited = self.reading(path).run(&segment, first, count, read_point, visit);
        self.noting_loss(&segment, visited)
    }

    pub(crate) fn reading<'a>(&'a self, path: &'a Path) -> Reading<'a> {
        Reading {
            blocks: &self.blocks,
            pages: &self.pages,
            counters: &self.counters,
            is_readers: true,
            path,
        }
    }

    /// Catalog entries as of the read point, in key order after `after`: at most `most`, or fewer if they are long. None: the
    /// end.
    pub fn scan_catalog(
        &self,
        segment: SegmentId,
        path: &Path,
        read_point: Lsn,
        after: Option<&CatalogKey>,
        most: usize,
    ) -> Result<Vec<CatalogEntry>, ReadError> {
        let segment = self.indexed_segment(segment)?;
        let scanned = catalog::scan(&segment, View { path, read_point }, after, most, &self.blocks);
        self.noting_loss(&segment, scanned)
    }

    /// The header of the last flush that ends at or below `at`.
    pub fn flush_header(&self, segment: SegmentId, path: &Path, at: Lsn) -> Result<FlushedHeader, ReadError> {
        let segment = self.indexed_segment(segment)?;
        let found = self.newest_flush_header(&segment, path, at);
        self.noting_loss(&segment, found)
    }

    fn newest_flush_header(&self, segment: &SegmentStore, path: &Path, at: Lsn) -> Result<FlushedHeader, ReadError> {
        let last = |key: Key, at: Lsn| -> Result<Option<Version>, ReadError> {
            Ok(segment.visible(&key, path, Position::ZERO, at, &self.blocks)?.pop())
        };
        let mut newest = last(Key::FlushHeader, at)?;
        // What was materialized away before the last ones is still in the log, down to the floor. The last ones may be of a history that
        // this path has left.
        let end = at.min(segment.headers_end(path));
        let known = newest.as_ref().map_or(Position::ZERO, |newest| newest.position);
        let (from, to) = (Range::of(known.lsn).0, Range::of(end).0);
        for range in (from.max(to.saturating_sub(RANGES_WITH_A_HEADER))..=to).rev() {
            if let Some(found) = last(Key::Flushes(Range(range)), at)? {
                newest = newest.filter(|_| found.position <= known).or(Some(found));
                break;
            }
        }
        let Some((end, Value::Header(header))) = newest.map(|version| (version.position, version.value)) else {
            return Err(ReadError::NoFlush(at));
        };
        let header = KeptHeader::decode(header, end.lsn);
        let header = header.map_err(|error| ReadError::corrupt("a flush header", &error.to_string()))?;
        Ok(FlushedHeader {
            end,
            previous: header.previous,
            boundary: header.flush.boundary,
            written_at_us: header.flush.written_at_us,
            marks: header.marks,
        })
    }

    /// The segments that have lost something, found at the start or since: they have no vote and make no pages.
    pub fn damaged(&self) -> Vec<SegmentId> {
        let segments = self.segments.read().unwrap_or_else(PoisonError::into_inner);
        let damaged = segments.values().filter(|one| one.is_damaged());
        damaged.map(|one| one.id).collect()
    }

    /// Whether a segment has lost something.
    pub fn is_damaged(&self, segment: SegmentId) -> bool {
        self.segment(segment).is_ok_and(|segment| segment.is_damaged())
    }

    /// Whether a segment is whole, or can be made whole in its place: not if nobody knows what it acknowledged.
    pub fn is_repairable(&self, segment: SegmentId) -> bool {
        let damage = self.segment(segment).map(|segment| segment.damage());
        damage.is_ok_and(|damage| damage.at_start != Loss::Log)
    }

    /// Bytes that a pass over everything at rest reads, about.
    pub fn bytes_at_rest(&self) -> u64 {
        let status = self.status();
        status.journal_bytes + status.layer_file_bytes
    }

    /// How far a segment may be materialized and its journal recycled.
    pub fn set_horizon(&self, segment: SegmentId, horizon: Horizon) {
        if let Ok(segment) = self.segment(segment) {
            segment.set_horizon(horizon);
        }
    }

    /// Batches up to here need not stay in the journal, although the horizon does not cover them: the segment will take them from
    /// peers again.
    pub fn release_journal(&self, segment: SegmentId, through: Position) {
        if let Ok(segment) = self.segment(segment) {
            segment.set_unneeded(through.lsn);
        }
    }

    /// What it has done since it was opened.
    pub fn activity(&self) -> Activity {
        let caches = [self.blocks.so_far(), self.indexes.so_far(), self.pages.so_far()];
        self.counters.so_far(caches)
    }

    /// Bytes in the journal's files.
    pub fn journal_bytes(&self) -> u64 {
        self.journal_files.lock().bytes()
    }

    /// Where the synced journal ends. It rises by every byte that comes in.
    pub fn journal_offset(&self) -> u64 {
        self.handed_over.load(Ordering::Acquire)
    }

    /// Bytes of the layers that a segment names.
    pub fn layer_bytes(&self, segment: SegmentId) -> u64 {
        self.segment(segment)
            .map_or(0, |segment| segment.layers().iter().map(|layer| layer.file_bytes).sum())
    }

    /// Each segment with the file of each layer that it names.
    pub fn layer_files(&self) -> Vec<(SegmentId, String)> {
        let mut files = Vec::new();
        for segment in self.all_segments() {
            files.extend(
                segment
                    .layers()
                    .iter()
                    .map(|layer| (segment.id, file_name(layer.number))),
            );
        }
        files
    }

    /// How full it is.
    pub fn status(&self) -> StoreStatus {
        let segments = self.all_segments();
        let mut files = BTreeMap::new();
        for segment in &segments {
            files.extend(segment.layers().iter().map(|layer| (layer.number, layer.clone())));
        }
        let journal = self.journal_files.lock();
        StoreStatus {
            journal_bytes: journal.bytes(),
            memtable_bytes: self.memtable_bytes(&segments) as u64,
            cache_bytes: (self.blocks.bytes() + self.indexes.bytes() + self.pages.bytes()) as u64,
            layer_file_bytes: files.values().map(|layer| layer.file_bytes).sum(),
            reclaimable_bytes: files
                .values()
                .map(|layer| layer.reclaimable_bytes.load(Ordering::Relaxed))
                .sum(),
            layers_count: files.len(),
            closed: journal.closed.clone(),
        }
    }
}
