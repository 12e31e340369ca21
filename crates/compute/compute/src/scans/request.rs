//! One request of a scan, as an operation of the page source.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use node_link::CallError;
use tokio::time::Instant;
use units::{Lsn, Position};
use wire_format::scan::ANSWER_BYTES_MAX;
use wire_format::{Refusal, Request, Response};

use super::context::Context;
use crate::metrics::{SCAN_RECEIVED_BYTES, SCANS_HEDGED};
use crate::pages::{Operation, ReadAttempt, ReadCopy};

/// A scan queues behind others and yields to commits, so it gets at least this long before another segment is asked,
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(500);
/// and this multiple of the recent latency.
const HEDGE_LATENCIES: u32 = 4;
/// How often all segments are asked while one is about to receive the needed log.
const ATTEMPTS_MAX: u32 = 3;

pub(super) struct ScanRequest<'a> {
    context: &'a RefCell<Context>,
    /// A moving average over all scans.
    latency: &'a Cell<Duration>,
    has_met_lag: Cell<bool>,
}

impl<'a> ScanRequest<'a> {
    pub(super) fn new(context: &'a RefCell<Context>, latency: &'a Cell<Duration>) -> ScanRequest<'a> {
        ScanRequest {
            context,
            latency,
            has_met_lag: Cell::new(false),
        }
    }
}

impl Operation for ScanRequest<'_> {
    /// The number of pages that were scanned, and the engine's answer.
    type Answer = (u32, Bytes);

    /// The least busy node comes first at any distance, since answers are short and all nodes are to work at once.
    fn rank(&self, copies: &mut Vec<Rc<ReadCopy>>, needed: Lsn) {
        copies.retain(|copy| copy.scan_link.takes_requests() && !self.context.borrow().refused_by.contains(&copy.node));
        copies.sort_by_key(|copy| {
            (
                copy.is_suspect(),
                copy.is_behind(needed),
                copy.scan_link.requests_count(),
            )
        });
    }

    async fn call(&self, copy: &ReadCopy, at: Position, attempt: &ReadAttempt<'_>) -> Result<Response, CallError> {
        let request = |has_forgotten| Request::ScanPages {
            segment: copy.segment,
            epoch: at.epoch,
            read_point: at.lsn,
            needed: Position::new(at.epoch, attempt.needed),
            first: attempt.first,
            count: attempt.count,
            context: self.context.borrow_mut().send_to(&copy.node, has_forgotten),
        };
        let began = Instant::now();
        let mut response = copy.scan_link.call(|| request(false)).await?;
        if matches!(response, Response::Refused(Refusal::ContextForgotten)) {
            response = copy.scan_link.call(|| request(true)).await?;
        }
        match &response {
            Response::Scanned { answer, .. } => {
                SCAN_RECEIVED_BYTES.add(answer.len() as u64);
                self.latency.set((7 * self.latency.get() + began.elapsed()) / 8);
            }
            Response::Refused(Refusal::NotComplete { .. }) => self.has_met_lag.set(true),
            Response::Refused(Refusal::ScanUnsupported { .. }) => {
                self.context.borrow_mut().refused_by.insert(copy.node.clone());
            }
            _ => {}
        }
        Ok(response)
    }

    fn answer(&self, response: Response, asked_count: u32) -> Option<(u32, Bytes)> {
        let Response::Scanned { count, answer } = response else {
            return None;
        };
        ((1..=asked_count).contains(&count) && answer.len() <= ANSWER_BYTES_MAX).then_some((count, answer))
    }

    fn hedge_delay(&self, read_delay: Duration) -> Duration {
        read_delay
            .max(HEDGE_DELAY_MIN)
            .max(HEDGE_LATENCIES * self.latency.get())
    }

    fn note_hedged(&self) {
        SCANS_HEDGED.increment();
    }

    fn note_late(&self, copy: &ReadCopy) {
        copy.scan_link.note_late();
    }

    fn is_worth_repeating(&self, attempts_count: u32) -> bool {
        self.has_met_lag.take() && attempts_count < ATTEMPTS_MAX
    }
}
