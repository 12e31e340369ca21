//! Where a key belongs in tables of fixed size.

use units::{ForkKey, PAGE_BYTES, PageKey};

/// Says where a key belongs.
pub trait Hashed {
    /// All 64 bits are used: equal keys give equal values, different keys spread.
    fn hashed(&self) -> u64;
}

/// Mixes `words` into 64 well-spread bits.
#[inline]
pub fn mix(words: &[u32]) -> u64 {
    let mut hash = 0x9E37_79B9_7F4A_7C15_u64;
    for word in words {
        hash = (hash ^ u64::from(*word)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        hash ^= hash >> 29;
    }
    hash = hash.wrapping_mul(0x94D0_49BB_1331_11EB);
    hash ^ hash >> 32
}

/// So many pages of a fork, one behind the other, lie side by side in the cache's memory and in tables: 64 KiB, which Linux maps
/// at once for a process that touches any of them.
pub(crate) const NEIGHBOURS: usize = 8;

/// The memory of pages that lie side by side.
pub const NEIGHBOURS_BYTES: usize = NEIGHBOURS * PAGE_BYTES;

impl Hashed for PageKey {
    /// Neighbours differ in their last bits only. Which of them is the first differs from fork to fork, so that pages of forks that
    /// have just one or two spread, too.
    #[inline]
    fn hashed(&self) -> u64 {
        let relation = self.fork.relation;
        let hash = mix(&[
            relation.tablespace,
            relation.database,
            relation.relation,
            u32::from(self.fork.fork),
            self.block / NEIGHBOURS as u32,
        ]);
        hash ^ u64::from(self.block % NEIGHBOURS as u32)
    }
}

impl Hashed for ForkKey {
    #[inline]
    fn hashed(&self) -> u64 {
        let relation = self.relation;
        mix(&[
            relation.tablespace,
            relation.database,
            relation.relation,
            u32::from(self.fork),
        ])
    }
}

/// Places of a set. A page may be in two sets, which fills the partition to nearly its last place.
pub const WAYS: usize = 16;
