//! Versions in memory, between the journal and the layers.

use std::collections::BTreeMap;

use crate::key::{Key, Version};

/// Bytes that a version takes besides its content, about.
pub(crate) const VERSION_BYTES: usize = 96;

/// The versions of one segment that are in no layer yet.
#[derive(Default, Debug)]
pub(crate) struct Memtable {
    pub(crate) versions: BTreeMap<Key, Vec<Version>>,
    pub(crate) bytes: usize,
    /// Set when it is frozen: every journal entry below this offset is in here or in a layer.
    pub(crate) through_offset: u64,
}

impl Memtable {
    pub(crate) fn extend(&mut self, versions: Vec<(Key, Version)>) {
        let mut versions = versions.into_iter().peekable();
        while let Some((key, _)) = versions.peek() {
            let key = key.clone();
            // Records that follow each other often change the same page: one search serves them all.
            let of_key = self.versions.entry(key.clone());
            // Under random updates most pages have a single version, and a list would otherwise begin with room for four.
            let of_key = of_key.or_insert_with(|| Vec::with_capacity(1));
            while let Some((_, version)) = versions.next_if(|(next, _)| *next == key) {
                self.bytes += VERSION_BYTES + version.bytes();
                of_key.push(version);
            }
        }
    }
}
