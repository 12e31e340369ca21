//! Counts the work of each query between two samples, in memory that all sessions share.
//!
//! The table consists of atomics, and is empty if all its bytes are zero. The sampler frees the entries that were idle for a whole
//! interval. A session that adds to an entry at that very moment charges the entry's next query, which is the price of having no lock.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize};

use crate::normalization::{Dialect, STATEMENT_BYTES_MAX, TEXT_BYTES_MAX, normalize_into};
use crate::sample::QueryCounts;

/// The distinct queries between two samples. Further ones are counted under the empty text.
pub const QUERIES_MAX: usize = 2048;
/// The entries in which one query can be.
const WAYS: usize = 16;
/// The statements whose keys a session remembers.
const KNOWN_STATEMENTS: usize = 128;
const FREE: u64 = 0;

/// The counts of the queries.
pub struct QueryTable {
    keys: [AtomicU64; QUERIES_MAX],
    entries: [Entry; QUERIES_MAX],
    overflow: Entry,
}

struct Entry {
    calls: AtomicU64,
    reads: AtomicU64,
    wal_bytes: AtomicU64,
    elapsed_us: AtomicU64,
    text: SharedText<TEXT_BYTES_MAX>,
}

/// A text of up to `N` bytes with one writer. It is absent if all its bytes are zero.
pub struct SharedText<const N: usize> {
    length_plus_one: AtomicUsize,
    bytes: [AtomicU8; N],
}

/// The statement that a session is running.
pub struct Statement {
    dialect: Dialect,
    raw: Vec<u8>,
    normalized: Vec<u8>,
    key: u64,
    /// Hashes of raw statements with their keys, so that a prepared statement is not normalized for each execution.
    known: Vec<(u64, u64)>,
}

impl QueryTable {
    /// A table without queries.
    pub const fn empty() -> QueryTable {
        QueryTable {
            keys: [const { AtomicU64::new(FREE) }; QUERIES_MAX],
            entries: [const { Entry::empty() }; QUERIES_MAX],
            overflow: Entry::empty(),
        }
    }

    /// Adds to the counts of a statement's query. Nothing is counted before the session's first statement.
    pub fn charge(&self, statement: &mut Statement, counts: QueryCounts) {
        if counts == QueryCounts::ZERO || statement.key == FREE {
            return;
        }
        let entry = self.entry(statement).unwrap_or(&self.overflow);
        for (counter, count) in [
            (&entry.calls, counts.calls),
            (&entry.reads, counts.reads),
            (&entry.wal_bytes, counts.wal_bytes),
            (&entry.elapsed_us, counts.elapsed_us),
        ] {
            if count != 0 {
                counter.fetch_add(count, Relaxed);
            }
        }
    }

    /// Returns the counts, and resets them. One text may appear twice. Only one thread may call this.
    pub fn drain(&self) -> Vec<(String, QueryCounts)> {
        let mut queries = vec![(String::new(), self.overflow.take())];
        for (key, entry) in self
            .keys
            .iter()
            .zip(&self.entries)
            .filter(|(key, _)| key.load(Acquire) != FREE)
        {
            let Some(text) = entry.text.get() else { continue };
            let counts = entry.take();
            if counts == QueryCounts::ZERO {
                entry.text.length_plus_one.store(0, Relaxed);
                key.store(FREE, Release);
            }
            queries.push((text, counts));
        }
        queries.retain(|(_, counts)| *counts != QueryCounts::ZERO);
        queries
    }

    fn entry(&self, statement: &mut Statement) -> Option<&Entry> {
        let key = statement.key;
        let first = key as usize % (QUERIES_MAX / WAYS) * WAYS;
        let ways = &self.keys[first..first + WAYS];
        if let Some(way) = ways.iter().position(|own| own.load(Relaxed) == key) {
            return Some(&self.entries[first + way]);
        }
        let claim =
            |own: &AtomicU64| own.load(Relaxed) == FREE && own.compare_exchange(FREE, key, Acquire, Relaxed).is_ok();
        let entry = &self.entries[first + ways.iter().position(claim)?];
        entry.text.set(statement.normalize());
        Some(entry)
    }
}

impl Entry {
    const fn empty() -> Entry {
        Entry {
            calls: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            wal_bytes: AtomicU64::new(0),
            elapsed_us: AtomicU64::new(0),
            text: SharedText {
                length_plus_one: AtomicUsize::new(0),
                bytes: [const { AtomicU8::new(0) }; TEXT_BYTES_MAX],
            },
        }
    }

    fn take(&self) -> QueryCounts {
        QueryCounts {
            calls: self.calls.swap(0, Relaxed),
            reads: self.reads.swap(0, Relaxed),
            wal_bytes: self.wal_bytes.swap(0, Relaxed),
            elapsed_us: self.elapsed_us.swap(0, Relaxed),
        }
    }
}

impl<const N: usize> SharedText<N> {
    /// Stores as much of `text` as fits.
    pub fn set(&self, text: &[u8]) {
        self.bytes
            .iter()
            .zip(text)
            .for_each(|(own, byte)| own.store(*byte, Relaxed));
        self.length_plus_one.store(text.len().min(N) + 1, Release);
    }

    /// The text, if one was stored.
    pub fn get(&self) -> Option<String> {
        let length = self.length_plus_one.load(Acquire).checked_sub(1)?;
        let bytes = Vec::from_iter(self.bytes.iter().take(length).map(|byte| byte.load(Relaxed)));
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Statement {
    /// The state of a session that has run nothing.
    pub const fn none(dialect: Dialect) -> Statement {
        Statement {
            dialect,
            raw: Vec::new(),
            normalized: Vec::new(),
            key: FREE,
            known: Vec::new(),
        }
    }

    /// Replaces the statement.
    pub fn set(&mut self, text: &[u8]) {
        text[..text.len().min(STATEMENT_BYTES_MAX)].clone_into(&mut self.raw);
        self.known.resize(KNOWN_STATEMENTS, (FREE, FREE));
        let raw_hash = hash(&self.raw);
        let index = raw_hash as usize % KNOWN_STATEMENTS;
        if self.known[index].0 != raw_hash {
            self.known[index] = (raw_hash, hash(self.normalize()));
        }
        self.key = self.known[index].1;
    }

    fn normalize(&mut self) -> &[u8] {
        normalize_into(&self.raw, self.dialect, &mut self.normalized);
        &self.normalized
    }
}

/// A folded multiplication for every eight bytes. The result is never [`FREE`].
fn hash(bytes: &[u8]) -> u64 {
    let mix = |state: u64, word: u64| {
        let product = u128::from(state ^ word) * 0x9E37_79B9_7F4A_7C15;
        product as u64 ^ (product >> 64) as u64
    };
    let (words, rest) = bytes.as_chunks();
    let last = rest.iter().fold(1, |word, byte| (word << 8) | u64::from(*byte));
    words
        .iter()
        .map(|word| u64::from_le_bytes(*word))
        .chain([last])
        .fold(0, mix)
        .max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_loses_no_count_and_has_room_again_after_an_idle_interval() {
        static TABLE: QueryTable = QueryTable::empty();
        let calls = |calls| QueryCounts {
            calls,
            ..QueryCounts::ZERO
        };
        let mut statement = Statement::none(Dialect::Postgresql);
        let mut run = |text: String| {
            statement.set(text.as_bytes());
            TABLE.charge(&mut statement, calls(1));
        };
        (0..10_000).for_each(|number| run(format!("SELECT FROM t{number}")));
        let drained = TABLE.drain();
        assert_eq!(drained.len(), QUERIES_MAX + 1);
        assert_eq!(drained.iter().map(|(_, counts)| counts.calls).sum::<u64>(), 10_000);
        assert_eq!(TABLE.drain(), []);
        (0..500).for_each(|number| run(format!("SELECT {}", number % 200)));
        assert_eq!(TABLE.drain(), [("SELECT ?".to_owned(), calls(500))]);
    }
}
