//! Prefetches of scattered pages, which travel in one request to each segment.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use node_link::CallError;
use tokio::time::Instant;
use units::{Lsn, PageKey, Position};
use wire_format::{Request, Response, SentPage};

use super::operation::{Operation, PageRead, ReadAttempt, call_until_fetched};
use super::{PageSource, READ_AHEAD_SHARE, ReadCopy, ReadPagesError, affinity};

/// The most pages in one request.
const LIST_PAGES_MAX: usize = 32;
/// A list may take so many times as long as one page before another segment is asked. A busy node would otherwise get twice the work.
const HEDGE_FACTOR: u32 = 4;

impl PageSource {
    /// Divides pages into lists, each of which belongs to one group and prefers one of its segments.
    pub(crate) fn lists_of(&self, keys: &[PageKey]) -> Vec<Vec<PageKey>> {
        let (catalog, copies, mut by_copy) = (self.state.catalog.read(), self.copies.borrow(), BTreeMap::new());
        for key in keys {
            let group = catalog.stripes.group_of(*key);
            let copy = affinity(*key).checked_rem(copies.get(&group).map_or(0, Vec::len));
            by_copy.entry((group, copy)).or_insert_with(Vec::new).push(*key);
        }
        let lists = by_copy.values().flat_map(|keys| keys.chunks(LIST_PAGES_MAX));
        lists.map(<[PageKey]>::to_vec).collect()
    }

    /// Reads one of those lists before a backend asks for its pages, from a segment that has all log up to `needed`.
    pub(crate) async fn read_list(&self, keys: &[PageKey], needed: Lsn) -> Result<Vec<SentPage>, ReadPagesError> {
        let deadline = Instant::now() + self.state.settings.limit / READ_AHEAD_SHARE;
        self.counted(self.read_run(&ListRead(keys), deadline, keys[0], 1, needed))
            .await
    }
}

struct ListRead<'a>(&'a [PageKey]);

impl Operation for ListRead<'_> {
    type Answer = Vec<SentPage>;

    fn rank(&self, copies: &mut Vec<Rc<ReadCopy>>, needed: Lsn) {
        PageRead.rank(copies, needed);
    }

    async fn call(&self, copy: &ReadCopy, at: Position, attempt: &ReadAttempt<'_>) -> Result<Response, CallError> {
        let request = Request::ReadPageList {
            segment: copy.segment,
            epoch: at.epoch,
            read_point: at.lsn,
            needed: Position::new(at.epoch, attempt.needed),
            pages: self.0.to_vec(),
        };
        call_until_fetched(copy, request, attempt).await
    }

    /// A page may wait for long without its neighbors, so it gets memory of its own.
    fn answer(&self, response: Response, _: u32) -> Option<Vec<SentPage>> {
        let pages = PageRead.answer(response, self.0.len() as u32)?;
        Some(pages.iter().map(SentPage::detached).collect())
    }

    fn hedge_delay(&self, read_delay: Duration) -> Duration {
        HEDGE_FACTOR * read_delay
    }

    fn note_hedged(&self) {
        PageRead.note_hedged();
    }

    fn note_late(&self, copy: &ReadCopy) {
        copy.note_late();
    }

    /// The backend's own read of a page is repeated.
    fn is_worth_repeating(&self, _: u32) -> bool {
        false
    }
}
