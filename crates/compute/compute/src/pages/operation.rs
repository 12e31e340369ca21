//! What is asked of a segment about a run of pages: the pages themselves, or the result of a scan.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use node_link::CallError;
use tokio::time::{Instant, sleep_until};
use units::{GroupId, Lsn, PageKey, Position};
use wire_format::{Refusal, Request, Response, SentPage};

use super::read_copy::ReadCopy;
use crate::metrics::READS_HEDGED;

/// Pause before a segment, or all of them, are asked again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// One attempt to get an answer from the segments of a group.
pub(crate) struct ReadAttempt<'a> {
    pub(super) group: GroupId,
    pub(crate) first: PageKey,
    pub(crate) count: u32,
    pub(crate) needed: Lsn,
    pub(super) read_point: Lsn,
    pub(super) patience: Duration,
    pub(super) deadline: Instant,
    /// What a segment last reported about the backup that it waits for, which explains more than the silence of the others.
    pub(super) not_fetched: &'a RefCell<Option<String>>,
}

/// A request without side effects, so that it can be repeated and sent to several segments at once.
pub(crate) trait Operation {
    type Answer;

    /// Puts the connected segments in the order in which they are asked, and removes those that are not to be asked.
    fn rank(&self, copies: &mut Vec<Rc<ReadCopy>>, needed: Lsn);

    /// Asks one segment at this read point.
    async fn call(&self, copy: &ReadCopy, at: Position, attempt: &ReadAttempt<'_>) -> Result<Response, CallError>;

    /// The answer in a response that is no refusal, if it fits a request for `count` pages.
    fn answer(&self, response: Response, count: u32) -> Option<Self::Answer>;

    /// How long a segment may take before another one is asked, where a page read would wait for `read_delay`.
    fn hedge_delay(&self, read_delay: Duration) -> Duration;

    /// A further segment is asked while another has not answered.
    fn note_hedged(&self);

    /// This segment's answer is overdue.
    fn note_late(&self, copy: &ReadCopy);

    /// Whether all segments are asked again after this many failed attempts.
    fn is_worth_repeating(&self, attempts_count: u32) -> bool;
}

/// Reads the pages.
pub(super) struct PageRead;

impl Operation for PageRead {
    type Answer = Vec<SentPage>;

    /// Segments that are known to be complete enough come first. Among those that are about equally busy, the own host comes first,
    /// and then the own zone.
    fn rank(&self, copies: &mut Vec<Rc<ReadCopy>>, needed: Lsn) {
        // During a lazy restore one segment serves the group, because each of the others would fetch the same blocks again.
        if copies.iter().any(|copy| copy.is_fetching()) {
            copies.sort_by_key(|copy| (!copy.is_fetching(), copy.segment));
        }
        copies.sort_by_key(|copy| {
            (
                copy.is_suspect(),
                copy.is_behind(needed),
                copy.link.in_flight() / 8,
                copy.link.distance(),
            )
        });
    }

    async fn call(&self, copy: &ReadCopy, at: Position, attempt: &ReadAttempt<'_>) -> Result<Response, CallError> {
        let request = Request::ReadPages {
            segment: copy.segment,
            epoch: at.epoch,
            read_point: at.lsn,
            needed: Position::new(at.epoch, attempt.needed),
            first: attempt.first,
            count: attempt.count,
        };
        call_until_fetched(copy, request, attempt).await
    }

    fn answer(&self, response: Response, count: u32) -> Option<Vec<SentPage>> {
        match response {
            Response::Pages(pages) if pages.len() == count as usize => Some(pages),
            _ => None,
        }
    }

    fn hedge_delay(&self, read_delay: Duration) -> Duration {
        read_delay
    }

    fn note_hedged(&self) {
        READS_HEDGED.increment();
    }

    fn note_late(&self, copy: &ReadCopy) {
        copy.note_late();
    }

    fn is_worth_repeating(&self, _: u32) -> bool {
        true
    }
}

/// A segment that waits for a backup reports that soon. It is asked again until it has the pages.
pub(super) async fn call_until_fetched(
    copy: &ReadCopy,
    request: Request,
    attempt: &ReadAttempt<'_>,
) -> Result<Response, CallError> {
    loop {
        let again = Instant::now() + RETRY_PAUSE;
        match copy.link.call(request.clone()).await {
            Ok(Response::Refused(Refusal::NotFetched { what })) => attempt.not_fetched.replace(Some(what)),
            response => return response,
        };
        copy.fetching_at.set(Some(Instant::now()));
        sleep_until(again).await;
    }
}
