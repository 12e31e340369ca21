//! The limits and the keys of a store.

use encryption::Keyring;
use units::PAGE_BYTES;

/// How much memory and disk a store uses. Every limit holds for the whole node, not for each segment.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// Bytes of log in memtables before one is written out as a layer.
    pub memtable_bytes_max: usize,
    /// Bytes of layer blocks kept decoded for reads.
    pub cache_bytes_max: usize,
    /// Bytes of the indexes of layers kept decoded.
    pub index_cache_bytes_max: usize,
    /// Bytes of pages kept as they were made, so that the next read applies only what came since.
    pub page_cache_bytes_max: usize,
    /// Bytes of one journal file, allocated before they are needed. One may be longer, if what is appended at once is.
    pub journal_file_bytes: u64,
    /// Bytes of journal kept for peers that are behind; beyond it they need a whole copy.
    pub journal_retained_bytes_max: u64,
    /// Bytes that the pieces of long records of one segment take until the last piece of each is there. PostgreSQL reads no
    /// record as long as the default back (`MaxAllocSize`). One for which there is no room makes what comes after it unreadable.
    pub fragment_bytes_max: u64,
    /// Deltas of one page that a read applies before they are materialized into an image.
    pub chain_deltas_max: usize,
    /// Bytes of deltas of one page of 8 KiB before they are materialized into an image.
    pub chain_bytes_max: usize,
    /// Bytes of versions in a block of a layer before it is closed.
    pub block_bytes: usize,
    /// Layers of about the same size before they are compacted into one.
    pub compaction_layers: usize,
    /// The keys of the encrypted volumes. The store follows its changes.
    pub keyring: Keyring,
}

impl StoreConfig {
    /// The disk space that re-encryption leaves free for commits.
    pub fn reencryption_reserve_bytes(&self) -> u64 {
        4 * self.journal_file_bytes
    }

    /// [`StoreConfig::chain_bytes_max`] for pages of this size. A larger image is worth a longer chain.
    pub(crate) fn chain_bytes_max_for(&self, page_bytes: usize) -> usize {
        self.chain_bytes_max.saturating_mul(page_bytes.div_ceil(PAGE_BYTES))
    }
}

impl Default for StoreConfig {
    /// About 80 MiB of memory; 105 MiB while memtables cannot be written out as fast as log comes in. Only while a record of
    /// hundreds of megabytes comes in, it is as much more.
    fn default() -> StoreConfig {
        StoreConfig {
            memtable_bytes_max: 24 << 20,
            cache_bytes_max: 32 << 20,
            index_cache_bytes_max: 8 << 20,
            page_cache_bytes_max: 16 << 20,
            journal_file_bytes: 16 << 20,
            journal_retained_bytes_max: 96 << 20,
            fragment_bytes_max: 1 << 30,
            chain_deltas_max: 32,
            chain_bytes_max: 16 << 10,
            block_bytes: 16 << 10,
            compaction_layers: 4,
            keyring: Keyring::default(),
        }
    }
}
