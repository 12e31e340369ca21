//! What a store has done since it was opened, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::cache::CacheUse;
use crate::layer::Layer;

/// What a store has done since it was opened. Bytes of layers are those of their files.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Activity {
    /// Memtables that became layers.
    pub memtables_written: u64,
    /// Bytes of the layers that they became.
    pub memtable_bytes_written: u64,
    /// Compactions of layers.
    pub compactions: u64,
    /// Bytes of the layers that were compacted.
    pub compaction_bytes_read: u64,
    /// Bytes of the layers that they became.
    pub compaction_bytes_written: u64,
    /// Of these, bytes of blocks that went over as they were.
    pub compaction_bytes_passed_on: u64,
    /// Bytes of the layers that were made of versions of other stores.
    pub rebuild_bytes_written: u64,
    /// Journal files that were given up.
    pub journal_files_recycled: u64,
    /// Files found damaged.
    pub damaged_files: u64,
    /// Of these, files whose content is whole again.
    pub repaired_files: u64,
    /// Bytes of the layers that took the place of damaged ones.
    pub repaired_bytes_written: u64,
    /// Bytes of the layers that re-encryption wrote.
    pub reencrypted_bytes_written: u64,
    /// Bytes of the batches that were copied to the end of the journal.
    pub relocated_bytes: u64,
    /// Blocks of layers that were searched for the pages of readers.
    pub blocks_searched: u64,
    /// How the cache of layers' blocks did.
    pub blocks: CacheUse,
    /// How the cache of layers' indexes did.
    pub indexes: CacheUse,
    /// How the cache of pages did.
    pub pages: CacheUse,
}

/// The counters behind [`Activity`].
#[derive(Default)]
pub(crate) struct Counters {
    memtables_written: AtomicU64,
    memtable_bytes_written: AtomicU64,
    compactions: AtomicU64,
    compaction_bytes_read: AtomicU64,
    compaction_bytes_written: AtomicU64,
    compaction_bytes_passed_on: AtomicU64,
    rebuild_bytes_written: AtomicU64,
    journal_files_recycled: AtomicU64,
    damaged_files: AtomicU64,
    repaired_files: AtomicU64,
    repaired_bytes_written: AtomicU64,
    reencrypted_bytes_written: AtomicU64,
    relocated_bytes: AtomicU64,
    blocks_searched: AtomicU64,
}

fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

impl Counters {
    /// A memtable became a layer, or nothing of it had to stay.
    pub(crate) fn memtable_written(&self, layer: Option<&Layer>) {
        add(&self.memtables_written, 1);
        add(&self.memtable_bytes_written, layer.map_or(0, |layer| layer.file_bytes));
    }

    /// Layers became one, or nothing of them had to stay.
    pub(crate) fn compacted<'a>(&self, old: impl Iterator<Item = &'a Layer>, new: Option<&Layer>, passed_on: u64) {
        add(&self.compactions, 1);
        add(&self.compaction_bytes_read, old.map(|layer| layer.file_bytes).sum());
        add(&self.compaction_bytes_written, new.map_or(0, |layer| layer.file_bytes));
        add(&self.compaction_bytes_passed_on, passed_on);
    }

    /// Versions of another store became a layer.
    pub(crate) fn rebuilt(&self, layer: Option<&Layer>) {
        add(&self.rebuild_bytes_written, layer.map_or(0, |layer| layer.file_bytes));
    }

    /// A journal file was given up.
    pub(crate) fn journal_file_recycled(&self) {
        add(&self.journal_files_recycled, 1);
    }

    /// A file was found damaged.
    pub(crate) fn damaged(&self) {
        add(&self.damaged_files, 1);
    }

    /// The content of damaged files is whole again.
    pub(crate) fn repaired(&self, files: u64, bytes: u64) {
        add(&self.repaired_files, files);
        add(&self.repaired_bytes_written, bytes);
    }

    pub(crate) fn reencrypted(&self, layer: &Layer) {
        add(&self.reencrypted_bytes_written, layer.file_bytes);
    }

    pub(crate) fn relocated(&self, bytes: u64) {
        add(&self.relocated_bytes, bytes);
    }

    pub(crate) fn searched(&self, blocks_count: u64) {
        add(&self.blocks_searched, blocks_count);
    }

    pub(crate) fn so_far(&self, [blocks, indexes, pages]: [CacheUse; 3]) -> Activity {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Activity {
            memtables_written: read(&self.memtables_written),
            memtable_bytes_written: read(&self.memtable_bytes_written),
            compactions: read(&self.compactions),
            compaction_bytes_read: read(&self.compaction_bytes_read),
            compaction_bytes_written: read(&self.compaction_bytes_written),
            compaction_bytes_passed_on: read(&self.compaction_bytes_passed_on),
            rebuild_bytes_written: read(&self.rebuild_bytes_written),
            journal_files_recycled: read(&self.journal_files_recycled),
            damaged_files: read(&self.damaged_files),
            repaired_files: read(&self.repaired_files),
            repaired_bytes_written: read(&self.repaired_bytes_written),
            reencrypted_bytes_written: read(&self.reencrypted_bytes_written),
            relocated_bytes: read(&self.relocated_bytes),
            blocks_searched: read(&self.blocks_searched),
            blocks,
            indexes,
            pages,
        }
    }
}
