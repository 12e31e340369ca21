//! The volume's catalog as the writer knows it: kept in step with the log it ships.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use engine::Touch;
use units::{ForkKey, GroupId, Lsn, RelationKey, fork};
use volume::stripes::{Geometry, Stripes};
use wire_format::broker::ForkSize;
use wire_format::{CatalogEntry, CatalogKey};

/// What is known of a fork in the volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ForkInfo {
    /// Its size, `None` if it does not exist.
    pub blocks: Option<u32>,
    /// Whether its relation has an INIT fork, which makes it an unlogged one.
    pub unlogged: bool,
}

/// The catalog that the main thread and the read threads share. A thread must not lock it twice.
#[derive(Clone, Default)]
pub struct SharedCatalog(Arc<RwLock<Catalog>>);

impl SharedCatalog {
    /// Shares this one.
    pub fn new(catalog: Catalog) -> SharedCatalog {
        SharedCatalog(Arc::new(RwLock::new(catalog)))
    }

    /// Locks it for reading.
    pub fn read(&self) -> RwLockReadGuard<'_, Catalog> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks it for a change.
    pub fn write(&self) -> RwLockWriteGuard<'_, Catalog> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sizes of forks and small values, as of the last record that was looked at.
#[derive(Clone, Default, Debug)]
pub struct Catalog {
    forks: BTreeMap<ForkKey, u32>,
    blobs: BTreeMap<String, Bytes>,
    blocks: u64,
    /// Which group each page belongs to.
    pub stripes: Stripes,
    /// When the volume was durable up to where, as an earlier reign noted it.
    pub(crate) durable_times: Option<Bytes>,
}

impl Catalog {
    /// An empty catalog of a volume so divided.
    pub fn new(geometry: Geometry, groups_count: usize) -> Catalog {
        Catalog {
            stripes: Stripes::new(geometry, groups_count),
            ..Catalog::default()
        }
    }

    /// Takes over an entry that the volume has, or one that is about to be shipped.
    pub(crate) fn take(&mut self, key: &CatalogKey, value: Option<&Bytes>) {
        match key {
            CatalogKey::ForkBlocks(fork) => {
                let blocks = value
                    .and_then(|value| value.first_chunk::<4>())
                    .map(|four| u32::from_le_bytes(*four));
                let before = match blocks {
                    Some(blocks) => self.forks.insert(*fork, blocks),
                    None => self.forks.remove(fork),
                };
                let (before, blocks) = (before.unwrap_or(0), blocks.unwrap_or(0));
                self.blocks = self.blocks - u64::from(before) + u64::from(blocks);
                self.stripes.resize(*fork, before, blocks);
            }
            CatalogKey::Blob(name) => match value {
                Some(value) => drop(self.blobs.insert(name.clone(), value.clone())),
                None => drop(self.blobs.remove(name)),
            },
            CatalogKey::Stripes { fork, first } => {
                let group = value
                    .and_then(|value| value.first_chunk::<4>())
                    .map(|four| GroupId::from_raw(u32::from_le_bytes(*four)));
                let blocks = self.forks.get(fork).copied().unwrap_or(0);
                self.stripes.set(*fork, *first, group, blocks);
            }
            CatalogKey::DurableTimes => self.durable_times = value.cloned(),
        }
    }

    /// Takes an entry that a reader has derived from the log. Stripes behind a fork's new end go with it.
    pub(crate) fn replay(&mut self, entry: &CatalogEntry) {
        self.take(&entry.key, entry.value.as_ref());
        if let CatalogKey::ForkBlocks(fork) = entry.key {
            for first in self.stripes.ended(fork, self.forks.get(&fork).copied().unwrap_or(0)) {
                self.take(&CatalogKey::Stripes { fork, first }, None);
            }
        }
    }

    /// The sizes alone, as in a volume of one group: it assigns no stripes when forks grow.
    pub(crate) fn sizes(&self) -> Catalog {
        let mut sizes = Catalog::default();
        for (fork, blocks) in &self.forks {
            sizes.set_fork(*fork, Some(*blocks), Lsn::ZERO, &mut Vec::new());
        }
        sizes
    }

    /// Blocks of all forks.
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// The small values, by name.
    pub fn blobs(&self) -> &BTreeMap<String, Bytes> {
        &self.blobs
    }

    /// Every fork, with its size in blocks.
    pub fn forks(&self) -> &BTreeMap<ForkKey, u32> {
        &self.forks
    }

    /// Gives a fork another size, or drops it, and appends the entries that say so. New stripes get their groups.
    pub fn set_fork(&mut self, fork: ForkKey, blocks: Option<u32>, lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
        let value = |blocks: u32| Bytes::copy_from_slice(&blocks.to_le_bytes());
        let (mut at, after) = (self.forks.get(&fork).copied().unwrap_or(0), blocks.unwrap_or(0));
        // INIT forks are read before any group but the first is awake: they stay there.
        while at < after && fork.fork != fork::INIT {
            let (end, assigned) = self.stripes.grow(fork, at, after);
            if let Some((first, group)) = assigned {
                let group = Bytes::copy_from_slice(&group.raw().to_le_bytes());
                self.change(CatalogKey::Stripes { fork, first }, Some(group), lsn, entries);
            }
            self.change(CatalogKey::ForkBlocks(fork), Some(value(end)), lsn, entries);
            at = end;
        }
        if after < at || blocks != self.forks.get(&fork).copied() {
            self.change(CatalogKey::ForkBlocks(fork), blocks.map(value), lsn, entries);
            for first in self.stripes.ended(fork, after) {
                self.change(CatalogKey::Stripes { fork, first }, None, lsn, entries);
            }
        }
    }

    /// The groups of what a record takes away, before it does: every one that has a page of the range (protocol.md, hole 16).
    pub fn groups_that_lose(&self, touches: &[Touch], groups: &mut BTreeSet<GroupId>) {
        for touch in touches {
            match touch {
                Touch::Page { .. } => {}
                Touch::Truncate { fork, from_block } => {
                    let blocks = self.forks.get(fork).copied().unwrap_or(0);
                    self.stripes.groups_from(*fork, *from_block, blocks, groups);
                }
                Touch::DropDatabase { tablespace, database } => {
                    let first = RelationKey {
                        tablespace: *tablespace,
                        database: *database,
                        relation: 0,
                    };
                    let last = RelationKey {
                        relation: u32::MAX,
                        ..first
                    };
                    for (fork, blocks) in self.forks.range(first.fork(0)..=last.fork(u8::MAX)) {
                        self.stripes.groups_from(*fork, 0, *blocks, groups);
                    }
                }
            }
        }
    }

    /// Sets a small value, and appends the entry that says so.
    pub fn set_blob(&mut self, name: String, value: Option<Bytes>, lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
        self.change(CatalogKey::Blob(name), value, lsn, entries);
    }

    /// Removes a small value, if it is there.
    pub fn remove_blob(&mut self, name: String, lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
        if self.blobs.contains_key(&name) {
            self.set_blob(name, None, lsn, entries);
        }
    }

    fn change(&mut self, key: CatalogKey, value: Option<Bytes>, lsn: Lsn, entries: &mut Vec<CatalogEntry>) {
        self.take(&key, value.as_ref());
        entries.push(CatalogEntry { key, lsn, value });
    }

    /// What is known of a fork.
    pub fn fork(&self, fork: ForkKey) -> ForkInfo {
        ForkInfo {
            blocks: self.forks.get(&fork).copied(),
            unlogged: self.forks.contains_key(&fork.relation.fork(fork::INIT)),
        }
    }

    /// The first `count_max` forks after `after` of a tablespace and of a database, if one is given.
    pub fn list(
        &self,
        tablespace: Option<u32>,
        database: Option<u32>,
        after: ForkKey,
        count_max: usize,
    ) -> Vec<ForkSize> {
        let wanted = |relation: RelationKey| {
            tablespace.is_none_or(|tablespace| relation.tablespace == tablespace)
                && database.is_none_or(|database| relation.database == database)
        };
        self.forks
            .range((Bound::Excluded(after), Bound::Unbounded))
            .filter(|(fork, _)| wanted(fork.relation))
            .take(count_max)
            .map(|(fork, blocks)| ForkSize {
                fork: *fork,
                blocks: *blocks,
            })
            .collect()
    }
}
