//! Opening a store: what its files say becomes memtables, layers and a journal that goes on.
//!
//! Invariants:
//! - Nothing of it needs room: a full disk does not keep a store from being read. What could not be written is written when
//!   there is room, before anything that depends on it.
//! - Memory is bounded by what is in no layer yet, not by what the journal still holds: of batches only their positions are
//!   kept.

use std::collections::{BTreeMap, BTreeSet};
use std::io as std_io;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, RwLock};

use encryption::Keyring;
use io::Disk;
use units::SegmentId;
use wire_format::EncodedBatch;

use crate::activity::Counters;
use crate::cache::Cache;
use crate::cipher::SegmentKeys;
use crate::config::StoreConfig;
use crate::engines::EngineChoice;
use crate::error::{ReadError, is_full};
use crate::journal::{AppendError, Journal};
use crate::journal_entry::KIND_BATCH;
use crate::journal_files::{self, JournalFiles};
use crate::journal_scan;
use crate::layer::{self, IndexCache, Layer};
use crate::lock::{Rank, Ranked};
use crate::loss::Loss;
use crate::manifest::Manifest;
use crate::open_error::OpenError;
use crate::recovery::{self, Recovered, RecoveredSegment};
use crate::reserve::Reserve;
use crate::segment_store::SegmentStore;
use crate::store::PageStore;

/// An opened store, and what its journal says of its segments.
pub struct Opened {
    /// The store.
    pub store: PageStore,
    /// Every segment that has a state.
    pub segments: Vec<RecoveredSegment>,
}

type Segments = BTreeMap<SegmentId, Arc<SegmentStore>>;

impl PageStore {
    /// Opens the store on `disk`, or makes an empty one. When it returns, everything that it found is durable.
    pub fn open(disk: Arc<dyn Disk>, config: StoreConfig, engines: impl EngineChoice) -> Result<Opened, OpenError> {
        let mut manifest = Manifest::load(&*disk)?;
        let scan = journal_scan::scan(&*disk)?;
        let recovered = recovery::recover(&*disk, &scan)?;
        forget_removed(&*disk, &mut manifest, &recovered)?;
        remove_orphans(&*disk, &manifest)?;
        let indexes = Arc::new(Cache::new(config.index_cache_bytes_max));
        let (segments, damage_is_new) = open_segments(&disk, &indexes, &config, &engines, &mut manifest, &recovered)?;
        let damage_saved = !damage_is_new || save(&*disk, &manifest)?;
        recovered.secure(&*disk)?;
        let reserve = Reserve::open(disk.clone(), config.journal_file_bytes, &scan.spares, &recovered.unused);
        let reserve = Arc::new(reserve.map_err(|error| OpenError::io(journal_files::FOLDER, &error))?);
        let mut files = JournalFiles::new(recovered.files.clone());
        for (segment, position, location) in recovered.locations() {
            // What is in them is not known here.
            files.note_batch(segment, position, location, true);
        }
        hand_over(&*disk, &files, &recovered, &manifest, &segments)?;
        let journal_files = Arc::new(Ranked::new(Rank::JournalFiles, files));
        let mut journal = Journal::new(
            disk.clone(),
            config.journal_file_bytes,
            reserve.clone(),
            journal_files.clone(),
            recovered.tail,
            recovered.states.clone(),
        );
        match journal.begin_file(0).and_then(|()| journal.sync()) {
            Err(AppendError::DiskFull) => {
                tracing::warn!("store.open: the disk is full, no log is taken until it is not")
            }
            begun => begun?,
        }
        let store = PageStore {
            purges: Mutex::default(),
            unopened_layers: Mutex::new(unopened_layers(&manifest, &segments)),
            blocks: Cache::new(config.cache_bytes_max),
            indexes,
            pages: Cache::new(config.page_cache_bytes_max),
            disk,
            engines: Box::new(engines),
            config,
            compaction_bytes_max: AtomicU64::new(u64::MAX),
            handed_over: AtomicU64::new(journal.end),
            journal: Ranked::new(Rank::Journal, journal),
            reserve,
            journal_files,
            segments: RwLock::new(segments),
            manifest: Ranked::new(Rank::Manifest, manifest.clone()),
            shared_layers: Mutex::new(Arc::new(manifest.shared_layers())),
            sparse_arrivals: AtomicU64::new(1),
            fetched_arrivals: AtomicU64::new(0),
            unmeasured_bytes: 0.into(),
            damage_saved: AtomicBool::new(damage_saved),
            damage_listener: Box::new(|| ()),
            counters: Counters::default(),
            writing: Ranked::new(Rank::Writing, ()),
            compaction: Ranked::new(Rank::Compaction, ()),
            recycling: Ranked::new(Rank::Recycling, ()),
        };
        Ok(Opened {
            store,
            segments: recovered.by_segment(&manifest),
        })
    }
}

/// The segments with those of their layers that can still be read, and whether one of them was found damaged just now.
fn open_segments(
    disk: &Arc<dyn Disk>,
    indexes: &Arc<IndexCache>,
    config: &StoreConfig,
    engines: &dyn EngineChoice,
    manifest: &mut Manifest,
    recovered: &Recovered,
) -> Result<(Segments, bool), OpenError> {
    let mut segments = BTreeMap::new();
    let mut opened = BTreeMap::new();
    let mut damage_is_new = false;
    for (segment, state) in &recovered.states {
        let (volume, engine) = engines
            .owner_of(state)
            .map_err(|why| OpenError::Engine(*segment, why))?;
        let known = manifest.segments.entry(*segment).or_default();
        let found = (known.loss, known.layers.len());
        if recovered.inject_corruption {
            known.loss = Loss::Log;
        }
        let layers = open_layers(disk, indexes, &config.keyring, &known.layers, &mut opened)?;
        if layers.len() < known.layers.len() {
            known.loss = known.loss.max(Loss::Layers);
        }
        if known.loss != Loss::Nothing {
            tracing::error!(%segment, "store.open: something is lost, the segment has no vote and gives no pages");
        }
        damage_is_new |= (known.loss, layers.len()) != found;
        let keys = SegmentKeys::new(&config.keyring, volume, known.key);
        let needs_keys = !keys.cipher().is_ok_and(|cipher| cipher.active().is_none())
            || layers.iter().any(|layer| !layer.is_authenticated());
        let store = SegmentStore::new(*segment, engine, keys, config, layers, known.through_offset, known.loss);
        store.indexed().unread = needs_keys.then(Vec::new);
        segments.insert(*segment, Arc::new(store));
    }
    Ok((segments, damage_is_new))
}

fn unopened_layers(manifest: &Manifest, segments: &Segments) -> BTreeSet<u64> {
    let mut named = manifest.layers();
    for segment in segments.values() {
        for layer in segment.layers().iter() {
            named.remove(&layer.number);
        }
    }
    named
}

/// Whether there was room for it.
fn save(disk: &dyn Disk, manifest: &Manifest) -> Result<bool, OpenError> {
    match manifest.save(disk) {
        Ok(()) => Ok(true),
        Err(error) if is_full(&error) => Ok(false),
        Err(error) => Err(OpenError::io("manifest", &error)),
    }
}

/// Hands the batches that are in no layer to their segments. They are indexed when there is time, or by the first read.
/// Those that may need a key are read when their segment is unlocked.
fn hand_over(
    disk: &dyn Disk,
    files: &JournalFiles,
    recovered: &Recovered,
    manifest: &Manifest,
    segments: &Segments,
) -> Result<(), OpenError> {
    for (segment, location, batch) in &recovered.batches {
        if let Some(store) = segments.get(segment)
            && !manifest.holds(*segment, location.arrival)
        {
            let unread = &mut store.indexed().unread;
            if unread.is_some() || location.kind != KIND_BATCH {
                unread.get_or_insert_default().push((location.arrival, batch.end));
                continue;
            }
            let batch = EncodedBatch::decode(recovery::read(disk, files, *location)?)
                .map_err(|error| OpenError::Damaged(format!("a batch of the journal: {error}")))?;
            store.add_arrival(location.offset, batch.batch().clone());
        }
    }
    Ok(())
}

/// Those of the layers that can still be read. Segments that name the same one share it through `opened`.
fn open_layers(
    disk: &Arc<dyn Disk>,
    indexes: &Arc<IndexCache>,
    keyring: &Keyring,
    numbers: &[u64],
    opened: &mut BTreeMap<u64, Arc<Layer>>,
) -> Result<Vec<Arc<Layer>>, OpenError> {
    let mut layers = Vec::new();
    for number in numbers {
        let open = || Layer::open(disk.clone(), indexes.clone(), keyring.clone(), *number).map(Arc::new);
        match opened.get(number).cloned().map_or_else(open, Ok) {
            Ok(layer) => layers.push(opened.entry(*number).or_insert(layer).clone()),
            Err(error @ (ReadError::Corrupt { .. } | ReadError::Missing { .. })) => {
                tracing::error!(%error, "store.open: a layer is lost");
            }
            // It may well be there the next time.
            Err(error) => return Err(error.into()),
        }
    }
    Ok(layers)
}

/// Segments without a state were removed. Not if the journal has lost something: a state may be among it.
fn forget_removed(disk: &dyn Disk, manifest: &mut Manifest, recovered: &Recovered) -> Result<(), OpenError> {
    let mut next = manifest.clone();
    next.segments
        .retain(|segment, _| recovered.states.contains_key(segment));
    // Without room it is tried again at the next start.
    if next.segments.len() < manifest.segments.len() && !recovered.inject_corruption && save(disk, &next)? {
        *manifest = next;
    }
    Ok(())
}

/// Layers that no manifest names are left from work that a crash cut off.
fn remove_orphans(disk: &dyn Disk, manifest: &Manifest) -> Result<(), OpenError> {
    let io = |file: &str, error: std_io::Error| OpenError::io(file, &error);
    let named: BTreeSet<String> = manifest.layers().into_iter().map(layer::file_name).collect();
    for name in disk.list(layer::FOLDER).map_err(|error| io(layer::FOLDER, error))? {
        let file = format!("{}/{name}", layer::FOLDER);
        if !named.contains(&file) {
            disk.remove(&file).map_err(|error| io(&file, error))?;
        }
    }
    Ok(())
}
