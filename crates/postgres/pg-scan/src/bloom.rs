//! Bloom filters of the keys in a hash join's table, with which a scan drops rows that cannot match.
//!
//! A filter is a power of two of little-endian 64-bit words. A key sets four bits of one word, so a probe costs one cache miss.
//!
//! Invariants:
//! - A filter contains every key that was inserted.
//! - The hash function and the layout are part of the scan protocol, because a storage node probes a backend's filter.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// The size of the largest filter, which stays useful up to about three million keys.
pub const FILTER_BYTES_MAX: usize = 2 << 20;

/// The hash joins that may filter one scan.
pub const FILTERS_MAX: usize = 8;

const WORD_BYTES: usize = size_of::<u64>();
const WORDS_MAX: usize = FILTER_BYTES_MAX / WORD_BYTES;
/// The smallest builder takes 64 KiB and is useful up to 100,000 keys, because small estimates are the least reliable.
const BUILDER_WORDS_MIN: usize = 8192;
/// With more keys in a word, a tenth of the other keys pass.
const KEYS_PER_WORD_MAX: usize = 12;
/// A filter with fewer of its bits set is halved. Less than 1% of the other keys pass it afterwards.
const SPARSE_PERCENT: usize = 12;
/// A filter with more of its bits set is discarded, since a third of the other keys would pass.
const SATURATED_PERCENT: usize = 75;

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
        let keys = Vec::from_iter(keys);
        let words = empty_words(builder_words_count(keys.len() as f64));
        let builder = Builder::new(&words);
        keys.into_iter().for_each(|key| builder.insert(key));
        shrink(builder.load())
    }
}

/// The planner's estimates for a hash join, in rows for each process.
#[derive(Clone, Copy, Debug)]
pub struct JoinEstimate {
    /// The rows that the process inserts into the hash table.
    pub inner_rows: f64,
    /// The rows with which it probes the table.
    pub outer_rows: f64,
    /// The rows that it returns.
    pub joined_rows: f64,
    /// The rows in the table. Under Parallel Hash, they come from all processes.
    pub table_rows: f64,
}

impl JoinEstimate {
    /// Whether a filter is expected to remove many rows, or costs so little that it is worth trying.
    pub fn favors_filter(&self) -> bool {
        let fits = self.table_rows <= (WORDS_MAX * KEYS_PER_WORD_MAX) as f64;
        let is_cheap = 4.0 * self.inner_rows <= self.outer_rows;
        let is_selective = 2.0 * self.joined_rows <= self.outer_rows && self.inner_rows <= 2.0 * self.outer_rows;
        fits && (is_cheap || is_selective)
    }
}

/// The size of a builder for an estimated number of keys. One word for each leaves room for an estimate that is ten times too low.
pub fn builder_words_count(keys_estimate: f64) -> usize {
    (keys_estimate as usize)
        .clamp(BUILDER_WORDS_MIN, WORDS_MAX)
        .next_power_of_two()
}

/// The memory for a builder that one process fills.
pub fn empty_words(count: usize) -> Box<[AtomicU64]> {
    (0..count).map(|_| AtomicU64::new(0)).collect()
}

/// A filter under construction. Several processes may fill it at once, and must synchronize before one of them finishes it.
#[derive(Clone, Copy)]
pub struct Builder<'a> {
    words: &'a [AtomicU64],
}

impl<'a> Builder<'a> {
    /// Uses these words, whose number comes from [`builder_words_count`].
    #[inline]
    pub fn new(words: &'a [AtomicU64]) -> Builder<'a> {
        Builder { words }
    }

    /// Removes all keys.
    pub fn clear(self) {
        self.words.iter().for_each(|word| word.store(0, Ordering::Relaxed));
    }

    /// Adds a key. A repeated key writes nothing, so processes do not contend for its word.
    #[inline]
    pub fn insert(self, key: KeyHash) {
        let (word, mask) = (&self.words[key.word_index(self.words.len())], key.mask());
        if word.load(Ordering::Relaxed) & mask != mask {
            word.fetch_or(mask, Ordering::Relaxed);
        }
    }

    /// The smallest accurate filter of the keys so far, or `None` if there are too many.
    pub fn finish(self) -> Option<BloomFilter> {
        let words = self.load();
        (set_percent(&words) <= SATURATED_PERCENT).then(|| shrink(words))
    }

    fn load(self) -> Vec<u64> {
        self.words.iter().map(|word| word.load(Ordering::Relaxed)).collect()
    }
}

fn shrink(mut words: Vec<u64>) -> BloomFilter {
    while 1 < words.len() && set_percent(&words) < SPARSE_PERCENT {
        let half = words.len() / 2;
        let (lower, upper) = words.split_at_mut(half);
        lower.iter_mut().zip(upper).for_each(|(lower, upper)| *lower |= *upper);
        words.truncate(half);
    }
    BloomFilter {
        bytes: words.iter().flat_map(|word| word.to_le_bytes()).collect(),
    }
}

fn set_percent(words: &[u64]) -> usize {
    let set_count: usize = words.iter().map(|word| word.count_ones() as usize).sum();
    100 * set_count / (words.len() * u64::BITS as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn integer(value: i64) -> KeyHash {
        KeyHash::EMPTY.with_integer(value)
    }

    #[test]
    fn a_filter_has_all_its_keys_and_few_others() {
        let shapes: [fn(i64) -> KeyHash; 4] = [
            integer,
            |number| integer(-number << 32),
            |number| integer(number % 100).with_integer(number / 100),
            |number| KeyHash::EMPTY.with_bytes(format!("Customer#{number}").as_bytes()),
        ];
        for key in shapes {
            for count in [0, 1, 100, 4000, 50_000] {
                let filter: BloomFilter = (0..count).map(key).collect();
                assert!((0..count).all(|number| filter.may_contain(key(number))));
                let passed = (count..count + 20_000)
                    .filter(|&number| filter.may_contain(key(number)))
                    .count();
                assert!(passed < 200, "{passed} other keys pass a filter of {count}");
                assert!(filter.bytes().len() as i64 <= 8 + 5 * count);
                assert_eq!(BloomFilter::from_bytes(filter.bytes().clone()), Some(filter));
            }
        }
    }

    #[test]
    fn a_saturated_builder_gives_no_filter_until_it_is_cleared() {
        let words = empty_words(builder_words_count(1.0));
        let builder = Builder::new(&words);
        (0..300_000).for_each(|number| builder.insert(integer(number)));
        assert_eq!(builder.finish(), None);
        builder.clear();
        (0..300_000).for_each(|number| builder.insert(integer(number % 10)));
        assert_eq!(builder.finish(), Some((0..10).map(integer).collect()));
    }

    #[test]
    fn sizes_are_bounded() {
        assert_eq!(builder_words_count(1e100), WORDS_MAX);
        for length in [0, 4, 24, 2 * FILTER_BYTES_MAX] {
            assert_eq!(BloomFilter::from_bytes(vec![0; length].into()), None);
        }
    }

    #[test]
    fn a_costly_filter_needs_a_selective_join() {
        let favors = |inner_rows, outer_rows, joined_rows| {
            JoinEstimate {
                inner_rows,
                outer_rows,
                joined_rows,
                table_rows: inner_rows,
            }
            .favors_filter()
        };
        assert!(favors(1e3, 1e6, 1e6));
        assert!(favors(1e6, 1e6, 1e3));
        assert!(!favors(1e6, 1e6, 1e6));
        assert!(!favors(1e6, 1e3, 1.0));
        assert!(!favors(1e8, 1e10, 1.0));
    }

    /// A storage node of another release would drop matching rows if this changed without a new version of the program's format.
    #[test]
    fn the_hash_and_the_layout_are_stable() {
        let key = integer(-42).with_bytes(b"parallel query");
        assert_eq!((key.word_index(WORDS_MAX), key.mask()), (44_110, 0x2008_0400_0000_0200));
    }
}
