//! What background work would leave as it is, however far it may materialize versions: then a compaction need not look at it.

use crate::config::StoreConfig;
use crate::key::{Key, Value, Version};

/// Which blocks of a layer are settled: a bit for each.
#[derive(Default)]
pub(crate) struct SettledBlocks(Vec<u64>);

impl SettledBlocks {
    pub(crate) fn insert(&mut self, at: usize) {
        self.0.resize(self.0.len().max(at / 64 + 1), 0);
        self.0[at / 64] |= 1 << (at % 64);
    }

    pub(crate) fn has(&self, at: usize) -> bool {
        self.0.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1)
    }
}

/// Watches the versions of a block as they are written.
///
/// A settled block has short chains of pages alone, of which none begins anew, and all versions of its keys that the layer has. What a
/// truncation or the end of a reign takes from it is known without looking (`Materializer::takes_nothing_of`).
pub(crate) struct Settling {
    deltas_max: usize,
    bytes_max: usize,
    /// Of the key that is being written.
    deltas: usize,
    bytes: usize,
    is_settled: bool,
}

impl Settling {
    pub(crate) fn new(config: &StoreConfig, page_bytes: usize) -> Settling {
        Settling {
            deltas_max: config.chain_deltas_max,
            bytes_max: config.chain_bytes_max_for(page_bytes),
            deltas: 0,
            bytes: 0,
            is_settled: true,
        }
    }

    /// A version comes; `is_first`: of its key.
    pub(crate) fn add(&mut self, key: &Key, version: &Version, is_first: bool) {
        if is_first {
            (self.deltas, self.bytes) = (0, 0);
        }
        if matches!(version.value, Value::Delta { .. }) {
            self.deltas += 1;
            self.bytes += version.bytes();
        }
        self.is_settled &= matches!(key, Key::Page(_))
            && (is_first || !version.is_base())
            && self.deltas <= self.deltas_max
            && self.bytes <= self.bytes_max;
    }

    /// Ends the block, and says whether it is settled. `goes_on`: the next one has versions of the same key.
    pub(crate) fn end_block(&mut self, goes_on: bool) -> bool {
        let is_settled = self.is_settled && !goes_on;
        self.is_settled = !goes_on;
        is_settled
    }
}
