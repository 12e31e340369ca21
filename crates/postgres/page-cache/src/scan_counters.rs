//! The counters of parallel query, which the server keeps in the file that it shares with the instance process.

use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::memory::Memory;

/// The names of `pg_scan::outcome::HandBack`, in its order. The library checks that both agree.
pub const HAND_BACK_REASONS: [&str; 8] = [
    "visibility",
    "toast",
    "numeric",
    "arithmetic",
    "memory",
    "layout",
    "skipped",
    "function",
];

const WORDS_COUNT: usize = size_of::<ScanCounts>() / size_of::<u64>();

/// The work of some scans. Each scanned page is either local, in storage or handed back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScanCounts {
    /// The scans that have started.
    pub scans: u64,
    /// The pages that backends have evaluated.
    pub local_pages: u64,
    /// The pages that storage nodes have evaluated.
    pub storage_pages: u64,
    /// The pages that were sent to storage, and came back to be evaluated locally.
    pub declined_pages: u64,
    /// The size of the storage nodes' answers.
    pub storage_bytes: u64,
    /// The rows that Bloom filters have removed.
    pub bloom_filtered_rows: u64,
    /// The pages that were left to PostgreSQL's executor, for each of [`HAND_BACK_REASONS`].
    pub handed_back_pages: [u64; HAND_BACK_REASONS.len()],
}

/// [`ScanCounts`] that several processes share. Any bytes are a valid instance.
#[derive(Default)]
#[repr(transparent)]
pub struct ScanCounters([AtomicU64; WORDS_COUNT]);

impl ScanCounts {
    /// Reads the [`ScanCounters`] at this offset of a file.
    pub(crate) fn read(file: &impl Memory, offset: u64) -> io::Result<ScanCounts> {
        let mut words = [[0; 8]; WORDS_COUNT];
        file.read_at(offset, words.as_flattened_mut())?;
        Ok(ScanCounts::from_words(words.map(u64::from_ne_bytes)))
    }

    fn from_words(words: [u64; WORDS_COUNT]) -> ScanCounts {
        let mut counts = ScanCounts::default();
        counts.fields().zip(words).for_each(|(field, word)| *field = word);
        counts
    }

    fn fields(&mut self) -> impl Iterator<Item = &mut u64> {
        let totals = [
            &mut self.scans,
            &mut self.local_pages,
            &mut self.storage_pages,
            &mut self.declined_pages,
            &mut self.storage_bytes,
            &mut self.bloom_filtered_rows,
        ];
        totals.into_iter().chain(&mut self.handed_back_pages)
    }
}

impl ScanCounters {
    /// Adds to the counters.
    pub fn add(&self, mut counts: ScanCounts) {
        for (counter, count) in self.0.iter().zip(counts.fields()).filter(|(_, count)| **count != 0) {
            counter.fetch_add(*count, Relaxed);
        }
    }

    /// Their present values.
    pub fn load(&self) -> ScanCounts {
        ScanCounts::from_words(self.0.each_ref().map(|counter| counter.load(Relaxed)))
    }
}
