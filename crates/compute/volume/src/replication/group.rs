//! One group of the source: its buffered batches, and the segment that sends them.
//!
//! Invariant: the buffered batches and the flushes whose headers name the group agree as far as both have arrived.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use units::{GroupId, Lsn, Position, SegmentId};
use wire_format::stream::Window;
use wire_format::{Batch, Refusal};

use super::StreamError;
use crate::descriptor::MemberDescriptor;

/// A segment may lack durable batches for this long.
const BEHIND_MAX: Duration = Duration::from_millis(300);
/// The pause after a fault, which keeps segments that all refuse from being asked in a tight loop.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// While one segment has discarded a batch, the others have this long to become available.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(5);
/// A subscription ends when no header has named its group for this long.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Why a segment is no longer used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Fault {
    #[error("its node is silent")]
    Silent,
    #[error("it lacks batches that are durable")]
    Behind,
    #[error("{0}")]
    Refused(Refusal),
    #[error("its batch {batch} does not continue the log after {after}")]
    BrokenChain { batch: Position, after: Lsn },
}

#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) segment: SegmentId,
    pub(super) node: String,
    pub(super) command_number: u64,
    pub(super) behind_since: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct FollowedGroup {
    /// No batch at or below this LSN is missing.
    pub(super) received: Lsn,
    batches: VecDeque<Arc<Batch>>,
    /// The ends of the buffered flushes whose headers name the group.
    named: VecDeque<Lsn>,
    named_at: Duration,
    pub(super) subscription: Option<Subscription>,
    pub(super) last_chosen: Option<SegmentId>,
    retry_at: Duration,
    /// The connected nodes whose segment has discarded the next batch, and when each first reported that.
    discarded: BTreeMap<String, Duration>,
    is_collected: bool,
}

impl FollowedGroup {
    pub(super) fn new(received: Lsn) -> FollowedGroup {
        FollowedGroup {
            received,
            ..FollowedGroup::default()
        }
    }

    /// The end of the first batch that a header has named and that has not arrived.
    fn awaited(&self) -> Option<Lsn> {
        self.named.get(self.batches.len()).copied()
    }

    /// Whether the next batch may end here. It can arrive before its header.
    pub(super) fn expects(&self, end: Lsn) -> bool {
        self.awaited().is_none_or(|awaited| awaited == end)
    }

    pub(super) fn push(&mut self, batch: Arc<Batch>) {
        self.received = batch.end;
        self.batches.push_back(batch);
        self.discarded.clear();
        self.is_collected = false;
    }

    /// The header of the flush from `start` to `end` names the group. Batches that contradict it are dropped, and their sender is then
    /// found to be behind.
    pub(super) fn note_named(&mut self, now: Duration, start: Lsn, end: Lsn) {
        if self.batches.get(self.named.len()).is_some_and(|batch| batch.end != end) {
            self.batches.truncate(self.named.len());
            self.received = start;
        }
        self.named.push_back(end);
        self.named_at = now;
    }

    /// The oldest buffered batch.
    pub(super) fn first(&self) -> Result<Option<&Arc<Batch>>, StreamError> {
        match self.batches.front() {
            None if self.is_collected => Err(StreamError::Collected),
            first => Ok(first),
        }
    }

    pub(super) fn pop(&mut self) -> Batch {
        self.named.pop_front();
        Arc::unwrap_or_clone(self.batches.pop_front().expect("only a whole flush is taken"))
    }

    pub(super) fn is_idle(&self, now: Duration) -> bool {
        self.named.is_empty() && self.batches.is_empty() && self.named_at + IDLE_MAX <= now
    }

    pub(super) fn needs_subscription(&self, now: Duration, id: GroupId) -> bool {
        self.subscription.is_none() && self.retry_at <= now && (id == GroupId::LEAD || self.awaited().is_some())
    }

    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        self.last_chosen = Some(subscription.segment);
        self.subscription = Some(subscription);
    }

    /// The subscribed segment, if it is on this node and the first `commands_count` commands include the subscription.
    pub(super) fn segment_at(&self, node: &str, commands_count: u64) -> Option<SegmentId> {
        let subscription = self.subscription.as_ref()?;
        (subscription.node == node && subscription.command_number <= commands_count).then_some(subscription.segment)
    }

    /// The segment has sent all that it has up to `drained`, which is durable. This arrives in order with the batches, so a slow link
    /// never makes a segment seem behind.
    pub(super) fn note_drained(&mut self, now: Duration, id: GroupId, drained: Lsn) -> Option<Fault> {
        let is_behind = match id {
            GroupId::LEAD => self.received < drained,
            _ => self.awaited().is_some_and(|awaited| awaited <= drained),
        };
        let since = &mut self.subscription.as_mut()?.behind_since;
        *since = is_behind.then(|| since.unwrap_or(now));
        ((*since)? + BEHIND_MAX <= now).then_some(Fault::Behind)
    }

    /// The subscription at `node` has failed. `segments` are all that could send the group's batches.
    pub(super) fn note_fault(&mut self, now: Duration, node: String, fault: &Fault, segments: &[MemberDescriptor]) {
        self.retry_at = now + RETRY_PAUSE;
        // An earlier subscription may have delivered the refused batch meanwhile.
        if matches!(fault, Fault::Refused(Refusal::LogCollected { oldest }) if self.received < oldest.lsn) {
            let since = *self.discarded.entry(node).or_insert(now);
            let is_everywhere = segments.iter().all(|member| self.discarded.contains_key(&member.node));
            self.is_collected |= is_everywhere || since + UNAVAILABLE_MAX <= now;
        }
    }

    pub(super) fn forget_node(&mut self, node: &str) {
        self.subscription.take_if(|subscription| subscription.node == node);
        self.discarded.remove(node);
    }

    pub(super) fn check(&self, window: Window) {
        assert!(self.received <= window.limit, "batches lie within the window");
        let mut pairs = self.batches.iter().zip(&self.named);
        assert!(
            pairs.all(|(batch, end)| batch.end == *end),
            "batches agree with the headers"
        );
    }
}
