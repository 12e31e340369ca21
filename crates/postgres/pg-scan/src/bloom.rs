//! Bloom filters of the keys in a hash join's table, with which a scan drops rows that cannot match.
//!
//! A filter is a power of two of little-endian 64-bit words. A key sets four bits of one word, so a probe costs one cache miss.
//!
//! Invariants:
//! - A filter contains every key that was inserted.
//! - The hash function and the layout are part of the scan protocol, because a storage node probes a backend's filter.

use bytes::Bytes;

/// The size of the largest filter, which stays useful up to about three million keys.
pub const FILTER_BYTES_MAX: usize = 2 << 20;

const WORD_BYTES: usize = size_of::<u64>();

/// The hash of a join key of one or more columns. A key with a NULL matches nothing and has no hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyHash(u64);

impl KeyHash {
    /// The hash before the first column.
    pub const EMPTY: KeyHash = KeyHash(0x9E37_79B9_7F4A_7C15);

    /// Adds a column with an integer of any width, a date or a timestamp.
    #[inline]
    #[must_use]
    pub fn with_integer(self, value: i64) -> KeyHash {
        self.mix(value.cast_unsigned())
    }

    /// Adds a column with text or a UUID.
    #[inline]
    #[must_use]
    pub fn with_bytes(self, value: &[u8]) -> KeyHash {
        let (words, rest) = value.as_chunks::<WORD_BYTES>();
        let hash = words
            .iter()
            .fold(self, |hash, word| hash.mix(u64::from_le_bytes(*word)));
        hash.mix(rest.iter().fold(1, |word, &byte| word << 8 | u64::from(byte)))
    }

    #[inline]
    fn mix(self, word: u64) -> KeyHash {
        const MULTIPLIER: u64 = 0xD6E8_FEB8_6659_FD93;
        let round = |bits: u64| (bits ^ bits >> 32).wrapping_mul(MULTIPLIER);
        let bits = round(round(self.0 ^ word));
        KeyHash(bits ^ bits >> 32)
    }

    /// The low bits choose the word, so a filter can be halved by uniting its halves.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "only the low bits are used")]
    fn word_index(self, words_count: usize) -> usize {
        self.0 as usize & (words_count - 1)
    }

    #[inline]
    fn mask(self) -> u64 {
        1 << (self.0 >> 58) | 1 << (self.0 >> 52 & 63) | 1 << (self.0 >> 46 & 63) | 1 << (self.0 >> 40 & 63)
    }
}

/// A complete filter. Its clones share the memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BloomFilter {
    bytes: Bytes,
}

impl BloomFilter {
    /// The filter with these bytes, or `None` if no filter has their length.
    pub fn from_bytes(bytes: Bytes) -> Option<BloomFilter> {
        (bytes.len().is_power_of_two() && (WORD_BYTES..=FILTER_BYTES_MAX).contains(&bytes.len()))
            .then_some(BloomFilter { bytes })
    }

    /// The filter as it is sent to a storage node.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// False only if the key was not inserted.
    #[inline]
    pub fn may_contain(&self, key: KeyHash) -> bool {
        let (words, _) = self.bytes.as_chunks::<WORD_BYTES>();
        let mask = key.mask();
        u64::from_le_bytes(words[key.word_index(words.len())]) & mask == mask
    }
}

impl FromIterator<KeyHash> for BloomFilter {
    fn from_iter<Keys: IntoIterator<Item = KeyHash>>(keys: Keys) -> BloomFilter {
        let keys: Vec<KeyHash> = keys.into_iter().collect();
        let words_count = keys
            .len()
            .div_ceil(4)
            .next_power_of_two()
            .min(FILTER_BYTES_MAX / WORD_BYTES);
        let mut words = vec![0_u64; words_count];
        for key in keys {
            words[key.word_index(words_count)] |= key.mask();
        }
        BloomFilter {
            bytes: words.iter().flat_map(|word| word.to_le_bytes()).collect(),
        }
    }
}
