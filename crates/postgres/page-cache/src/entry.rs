//! What a partition says of itself and of each of its pages.

use std::mem::offset_of;
use std::ops::AddAssign;
use std::sync::atomic::AtomicU32;

use units::{Lsn, PageKey, RelationKey};

/// The header and the authentication tag of a page on disk.
pub type Authenticator = [u8; encryption::OVERHEAD_BYTES];

/// What stands in front of a partition. Zeros are an empty one.
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub struct PartitionHeader {
    pub(crate) changing: AtomicU32,
    /// Counts pages stored: it measures how long ago a page was used.
    pub(crate) clock: u32,
    /// The life of PostgreSQL that looked at the partition last.
    pub(crate) life: u64,
    /// How many pages it may hold. Zero means that there is no limit.
    pub(crate) limit: u32,
    pub(crate) used: u32,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

impl PartitionHeader {
    /// How full the partition is whose header these bytes are, if this life of PostgreSQL looked at it.
    pub(crate) fn usage_in(bytes: &[u8; size_of::<PartitionHeader>()], life: u64) -> Usage {
        let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte]));
        if word(offset_of!(PartitionHeader, life)) != life {
            return Usage::default();
        }
        let at = offset_of!(PartitionHeader, used);
        Usage {
            pages: u64::from(u32::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte]))),
            hits: word(offset_of!(PartitionHeader, hits)),
            misses: word(offset_of!(PartitionHeader, misses)),
        }
    }
}

/// What is known of a page. Zeros are fine where no tag is.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub struct Entry {
    pub(crate) tablespace: u32,
    pub(crate) database: u32,
    pub(crate) relation: u32,
    pub(crate) block: u32,
    pub(crate) fork: u8,
    pub(crate) from_volume: u8,
    pub(crate) unused: u16,
    pub(crate) cuts: u32,
    pub(crate) used_at: u32,
    /// Of the page and its name; only where the pages may be damaged.
    pub(crate) checksum: u32,
    pub(crate) complete: u64,
    pub(crate) through: u64,
}

impl Entry {
    pub(crate) fn facts(&self) -> Facts {
        Facts {
            complete: Lsn::from_raw(self.complete),
            through: Lsn::from_raw(self.through),
            from_volume: self.from_volume != 0,
        }
    }

    pub(crate) fn key(&self) -> PageKey {
        let relation = RelationKey {
            tablespace: self.tablespace,
            database: self.database,
            relation: self.relation,
        };
        relation.fork(self.fork).page(self.block)
    }
}

/// What the storer of a page knows about it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Facts {
    /// It has every change that the log has up to here.
    pub complete: Lsn,
    /// It has nothing, hints included, that the log up to here does not have.
    pub through: Lsn,
    /// Whether redo made it; otherwise it is as PostgreSQL wrote it.
    pub from_volume: bool,
}

/// How full partitions are, and how often they had a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// Pages.
    pub pages: u64,
    /// Pages that were asked for and found, in this life.
    pub hits: u64,
    /// Pages that were asked for and not found, in this life.
    pub misses: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.pages += other.pages;
        self.hits = self.hits.saturating_add(other.hits);
        self.misses = self.misses.saturating_add(other.misses);
    }
}
