//! Pages that will be wanted next, by scans or because a backend said so.
//!
//! Invariants:
//! - A page is kept with the LSN up to which the copy that it came from was complete, and given only to a backend that needs no more, or
//!   together with that LSN.
//! - A page that could not be read ahead is not read ahead again: a scan would wait for the same failure at each page before it.
//! - Bounded: the oldest page goes first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use units::{Lsn, PageKey};
use wire_format::SentPage;

/// The most pages one request asks a storage node for.
pub(crate) const BATCH_PAGES_MAX: u16 = 128;

/// Fewer consecutive pages than this travel with the scattered ones.
const RUN_PAGES_MIN: usize = 8;

/// Pages to ask for now.
#[derive(Default, PartialEq, Debug)]
pub(crate) struct Wanted {
    pub(crate) runs: Vec<Vec<PageKey>>,
    pub(crate) scattered: Vec<PageKey>,
}

/// Pages that were read ahead, and those on their way.
pub(crate) struct ReadAhead {
    /// Each with the LSN up to which its copy was complete.
    pages: BTreeMap<PageKey, (Lsn, SentPage)>,
    /// Pages that backends got lately, and keep in the page cache. The workers of a parallel scan read ahead into each other's
    /// blocks: without this memory each page would come twice.
    given: BTreeSet<PageKey>,
    /// Pages of runs that failed, until a backend asks for them one by one.
    failed: BTreeSet<PageKey>,
    /// Of all these, oldest first; some may be gone already.
    order: VecDeque<PageKey>,
    pages_max: usize,
    on_the_way: BTreeSet<PageKey>,
}

impl ReadAhead {
    /// Keeps at most `pages_max` pages.
    pub(crate) fn new(pages_max: usize) -> ReadAhead {
        ReadAhead {
            pages: BTreeMap::new(),
            given: BTreeSet::new(),
            failed: BTreeSet::new(),
            order: VecDeque::new(),
            pages_max,
            on_the_way: BTreeSet::new(),
        }
    }

    /// The page, if its copy was complete up to `needed`. Leaves either way: a page is asked for once.
    pub(crate) fn take(&mut self, key: PageKey, needed: Lsn) -> Option<SentPage> {
        let (complete, page) = self.take_early(key)?;
        (needed <= complete).then_some(page)
    }

    /// The page with the LSN up to which its copy was complete, for a backend that keeps it until it needs it. It leaves.
    pub(crate) fn take_early(&mut self, key: PageKey) -> Option<(Lsn, SentPage)> {
        let page = self.pages.remove(&key)?;
        self.given.insert(key);
        Some(page)
    }

    /// A backend waits for a page that is not here, and expects to read `count` from it on. If the page was given before, the
    /// page cache has lost it, and most likely those behind it.
    pub(crate) fn note_miss(&mut self, key: PageKey, count: u16) {
        self.failed.remove(&key);
        if self.given.insert(key) {
            return self.note_newest(key);
        }
        for block in (key.block..=u32::MAX).take(count.into()).skip(1) {
            self.given.remove(&key.fork.page(block));
        }
    }

    /// Whether it is here or on its way.
    pub(crate) fn is_known(&self, key: &PageKey) -> bool {
        self.pages.contains_key(key) || self.on_the_way.contains(key)
    }

    /// Whether it was asked for, and is not here yet.
    pub(crate) fn is_on_the_way(&self, key: &PageKey) -> bool {
        self.on_the_way.contains(key)
    }

    /// The runs to ask for now, so that the `count - 1` pages after `key` will be here: none while the first half of them is
    /// here, on its way, or given. They count as on their way until [`ReadAhead::arrived`].
    pub(crate) fn begin(&mut self, key: PageKey, count: u16, fork_blocks: u32) -> Vec<Vec<PageKey>> {
        let count = count.min(BATCH_PAGES_MAX);
        let end = fork_blocks.min(key.block.saturating_add(u32::from(count)));
        let is_missing = |key: &PageKey| !self.is_known(key) && !self.given.contains(key);
        let mut missing = (key.block + 1..end)
            .map(|block| key.fork.page(block))
            .filter(is_missing)
            .peekable();
        if missing
            .peek()
            .is_none_or(|first| end - first.block < u32::from(count / 2))
        {
            return Vec::new();
        }
        self.begin_runs(missing.collect())
    }

    /// What to ask for now, since a backend will want these pages: those that are neither here nor on their way.
    pub(crate) fn begin_wanted(&mut self, mut keys: Vec<PageKey>) -> Wanted {
        keys.retain(|key| !self.is_known(key));
        keys.sort_unstable();
        keys.dedup();
        let (runs, short): (Vec<_>, Vec<_>) = self
            .begin_runs(keys)
            .into_iter()
            .partition(|run| RUN_PAGES_MIN <= run.len());
        let scattered = short.concat();
        Wanted { runs, scattered }
    }

    fn begin_runs(&mut self, mut keys: Vec<PageKey>) -> Vec<Vec<PageKey>> {
        keys.retain(|key| !self.failed.contains(key));
        self.on_the_way.extend(&keys);
        let runs = keys.chunk_by(|one, next| one.fork == next.fork && one.block + 1 == next.block);
        let runs = runs.flat_map(|run| run.chunks(BATCH_PAGES_MAX.into()));
        runs.map(<[PageKey]>::to_vec).collect()
    }

    /// The answer to what [`ReadAhead::begin`] asked for: pages of a copy that was complete up to `complete`; none, if it
    /// failed.
    pub(crate) fn arrived(&mut self, keys: &[PageKey], complete: Lsn, pages: Vec<SentPage>) {
        for key in keys {
            self.on_the_way.remove(key);
            if pages.is_empty() && self.failed.insert(*key) {
                self.note_newest(*key);
            }
        }
        for (key, page) in keys.iter().zip(pages) {
            self.put(*key, complete, page);
        }
    }

    fn put(&mut self, key: PageKey, complete: Lsn, page: SentPage) {
        if self.pages.insert(key, (complete, page)).is_none() {
            self.note_newest(key);
        }
    }

    fn note_newest(&mut self, key: PageKey) {
        self.order.push_back(key);
        while self.pages_max < self.pages.len() || 2 * self.pages_max < self.order.len() {
            let Some(oldest) = self.order.pop_front() else { break };
            self.pages.remove(&oldest);
            self.given.remove(&oldest);
            self.failed.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use units::Page;

    use super::*;
    use crate::fake_node::FORK;

    const NONE: [u32; 0] = [];

    fn pages(blocks: impl IntoIterator<Item = u32>) -> Vec<PageKey> {
        blocks.into_iter().map(|block| FORK.page(block)).collect()
    }

    fn blocks(keys: Vec<Vec<PageKey>>) -> Vec<u32> {
        keys.into_iter().flatten().map(|key| key.block).collect()
    }

    #[test]
    fn a_page_is_given_once_and_only_if_its_copy_was_complete_enough() {
        let mut ahead = ReadAhead::new(2);
        let at = Lsn::from_raw;
        ahead.put(FORK.page(1), at(100), Page::zeroed().into());
        assert!(ahead.take(FORK.page(1), at(101)).is_none(), "older than needed");
        assert!(
            ahead.take(FORK.page(1), at(100)).is_none(),
            "a stale page must not stay"
        );
        for block in 0..10 {
            ahead.put(FORK.page(block), at(100), Page::zeroed().into());
        }
        assert_eq!(ahead.pages.len(), 2, "bounded");
        assert!(ahead.take(FORK.page(9), at(50)).is_some());
        assert!(ahead.take(FORK.page(9), at(50)).is_none());
    }

    #[test]
    fn what_is_here_or_on_its_way_is_not_asked_for_again() {
        let mut ahead = ReadAhead::new(100);
        assert_eq!(blocks(ahead.begin(FORK.page(0), 1, 100)), NONE);
        assert_eq!(blocks(ahead.begin(FORK.page(0), 4, 100)), [1, 2, 3]);
        assert_eq!(
            blocks(ahead.begin(FORK.page(1), 4, 100)),
            NONE,
            "less than half is missing"
        );
        let keys = ahead.begin(FORK.page(2), 4, 100).concat();
        assert_eq!(blocks(vec![keys.clone()]), [4, 5]);
        ahead.arrived(&keys, Lsn::from_raw(9), Vec::new());
        assert!(!ahead.is_on_the_way(&FORK.page(4)), "a failed read is over, too");
        assert_eq!(blocks(ahead.begin(FORK.page(97), 8, 100)), NONE, "near the fork's end");
        assert_eq!(
            blocks(ahead.begin(FORK.page(10), u16::MAX, 1000)).len(),
            usize::from(BATCH_PAGES_MAX) - 1
        );
    }

    #[test]
    fn a_run_that_failed_is_read_page_by_page_and_the_scan_reads_ahead_behind_it() {
        let mut ahead = ReadAhead::new(100);
        let keys = ahead.begin(FORK.page(0), 8, 100).concat();
        ahead.arrived(&keys, Lsn::ZERO, Vec::new());
        ahead.note_miss(FORK.page(1), 8);
        assert_eq!(blocks(ahead.begin(FORK.page(1), 8, 100)), [8]);
        assert_eq!(ahead.begin_wanted(pages(1..5)).scattered, [FORK.page(1)]);
        let many: Vec<PageKey> = (1000..2000).map(|block| FORK.page(block)).collect();
        ahead.arrived(&many, Lsn::ZERO, Vec::new());
        assert_eq!(ahead.failed.len(), 200, "bounded");
    }

    #[test]
    fn what_another_worker_got_is_not_read_again_until_a_backend_misses_it() {
        let mut ahead = ReadAhead::new(100);
        ahead.note_miss(FORK.page(3), 3);
        let keys = ahead.begin(FORK.page(3), 3, 100).concat();
        ahead.arrived(&keys, Lsn::ZERO, vec![Page::zeroed().into(); 2]);
        assert!(ahead.take(FORK.page(4), Lsn::ZERO).is_some());
        assert!(ahead.take_early(FORK.page(5)).is_some());
        assert_eq!(blocks(ahead.begin(FORK.page(0), 8, 100)), [1, 2, 6, 7]);
        ahead.note_miss(FORK.page(3), 3);
        assert_eq!(blocks(ahead.begin(FORK.page(3), 3, 100)), [4, 5]);
        (0..1000).for_each(|block| ahead.note_miss(FORK.page(block), 1));
        assert_eq!(ahead.given.len(), 200, "bounded");
    }

    #[test]
    fn what_a_backend_announces_is_asked_for_once() {
        let mut ahead = ReadAhead::new(100);
        ahead.put(FORK.page(12), Lsn::from_raw(9), Page::zeroed().into());
        let announced = pages([90, 3].into_iter().chain(10..21).chain([3]));
        let expected = Wanted {
            runs: vec![pages(13..21)],
            scattered: pages([3, 10, 11, 90]),
        };
        assert_eq!(ahead.begin_wanted(announced.clone()), expected);
        assert_eq!(ahead.begin_wanted(announced), Wanted::default());
        let early = ahead.take_early(FORK.page(12));
        assert!(early.is_some_and(|(complete, _)| complete == Lsn::from_raw(9)));
        assert!(!ahead.is_known(&FORK.page(12)) && ahead.is_known(&FORK.page(11)));
    }
}
