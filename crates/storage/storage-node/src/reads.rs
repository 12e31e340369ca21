//! The reading threads: pages, catalog entries and batches, without waiting for the journal.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use node_core::reads::refusal;
use page_store::ReadError;
use segment::{Read, Segment};
use tokio::sync::mpsc;
use units::{Epoch, SegmentId};
use wire_format::message::{Refusal, Request, Response};

use crate::metrics::{self, CATCH_UP_SERVED_BYTES, PAGE_READ_SECONDS};
use crate::node::Node;
use crate::read_queue::{Pushed, ReadQueue};
use crate::work::ReadWork;

/// Reads waiting for a thread; beyond it connections are no longer read.
pub(crate) const QUEUE_MAX: usize = 256;
/// A further thread ends after it has had no read for this long.
pub(crate) const THREAD_IDLE_TIME: Duration = Duration::from_secs(10);
/// More pages take long enough to be worth a thread of their own: others ask on the same connection.
const PAGES_AT_ONCE_MAX: u32 = 4;
/// Segments that share their layers together: the fork's maker hears of progress in between.
const SHARES_AT_ONCE_MAX: usize = 64;

/// Queues a read, and starts a thread if all are busy. Returns `false` if the node is ending.
pub(crate) async fn submit(node: &Arc<Node>, queue: &Arc<ReadQueue<ReadWork>>, work: ReadWork) -> bool {
    let pushed = queue.push(work).await;
    if pushed == Pushed::ForNewThread {
        let (node, own_queue) = (node.clone(), queue.clone());
        let builder = std::thread::Builder::new().name("read".to_owned());
        if let Err(error) = builder.spawn(move || run(&node, &own_queue)) {
            tracing::warn!(%error, "read.spawn: the read waits for another thread");
            queue.note_not_started();
        }
    }
    pushed != Pushed::Closed
}

/// Runs until the queue is closed, or no longer needs this thread.
pub(crate) fn run(node: &Node, queue: &ReadQueue<ReadWork>) {
    while let Some(work) = queue.pop() {
        if let Some((work, response)) = answer(node, work) {
            work.reply.send_directly(&counted(&work.request, response));
        }
    }
}

/// Shares layers with forks until nobody can ask any more: all that wait at once, as the journal takes log.
pub(crate) fn share(node: &Node, mut queue: mpsc::Receiver<ReadWork>) {
    let mut waiting = Vec::new();
    while 0 < queue.blocking_recv_many(&mut waiting, SHARES_AT_ONCE_MAX) {
        node.note_fork();
        let (mut shares, mut permitted) = (Vec::new(), Vec::new());
        for work in waiting.drain(..) {
            match permit(node, &work.request) {
                Ok((id, Read::Layers { heir, floor }, epoch)) => {
                    shares.push((id, heir, floor));
                    permitted.push((work, epoch));
                }
                Ok(_) => unreachable!("only requests to share layers are queued here"),
                Err(refusal) => work.reply.send(&counted(&work.request, Response::Refused(refusal))),
            }
        }
        for (shared, (work, epoch)) in node_core::reads::share_layers(&node.store, &shares)
            .into_iter()
            .zip(permitted)
        {
            let response = shared.unwrap_or_else(|error| Failure::Read(error, epoch).into_response());
            work.reply.send(&counted(&work.request, response));
        }
    }
}

pub(crate) fn counted(request: &Request, response: Response) -> Response {
    metrics::count_read(request);
    if let Response::Refused(refusal) = &response {
        metrics::count_refusal(refusal);
    }
    response
}

/// The answer to a read of few pages that needs no waiting for the disk. The thread that serves the connection gives it: to wake one of the
/// reading threads, and be woken by it, costs more than the read.
pub(crate) fn answer_at_once(node: &Node, request: &Request) -> Option<Response> {
    if !matches!(request, Request::ReadPages { count, .. } if *count <= PAGES_AT_ONCE_MAX) {
        return None;
    }
    let response = match io::at_once(|| carry_out(node, request)) {
        Err(Failure::Read(ReadError::WouldWait | ReadError::NotFetched { .. }, _)) => return None,
        answer => answer.unwrap_or_else(Failure::into_response),
    };
    Some(counted(request, response))
}

/// The work, and its answer. `None`: it waits for an archive, and another thread answers it.
pub(crate) fn answer(node: &Node, work: ReadWork) -> Option<(ReadWork, Response)> {
    match try_answer(node, &work.request) {
        Ok(response) => Some((work, response)),
        Err(archive) => Some((node.fetching.hold(work)?, node.fetching.refusal(archive))),
    }
}

/// The error is the archive that a piece has to come from first.
pub(crate) fn try_answer(node: &Node, request: &Request) -> Result<Response, u64> {
    match carry_out(node, request) {
        Err(Failure::Read(ReadError::NotFetched { archive }, _)) => Err(archive),
        answer => Ok(answer.unwrap_or_else(Failure::into_response)),
    }
}

/// Why there is no answer yet, or none but a refusal.
pub(crate) enum Failure {
    Refused(Refusal),
    /// The error, and the reign that the segment knows.
    Read(ReadError, Epoch),
}

impl Failure {
    pub(crate) fn into_response(self) -> Response {
        let (error, epoch) = match self {
            Failure::Refused(refusal) => return Response::Refused(refusal),
            Failure::Read(error, epoch) => (error, epoch),
        };
        let refusal = refusal(error, epoch);
        match &refusal {
            Refusal::Redo { what } => tracing::warn!(error = what, "page.redo"),
            Refusal::Damaged { what } => tracing::error!(error = what, "page.read"),
            _ => {}
        }
        Response::Refused(refusal)
    }
}

fn carry_out(node: &Node, request: &Request) -> Result<Response, Failure> {
    if let Request::MeasureUsage { asked } = request {
        let asked = asked.with_segments(|volume| node.segments().of_volume(volume).map(Segment::id).collect());
        let usage = node.store.measure_usage(&asked);
        return usage
            .map(Response::Usage)
            .map_err(|error| Failure::Read(error, Epoch::ZERO));
    }
    let (id, read, epoch) = permit(node, request).map_err(Failure::Refused)?;
    let began = Instant::now();
    let response = node_core::reads::carry_out(&node.store, id, read).map_err(|error| Failure::Read(error, epoch))?;
    match &response {
        Response::Pages(pages) => {
            PAGE_READ_SECONDS.observe_duration(began.elapsed());
            node.pages_read.fetch_add(pages.len() as u64, Ordering::Relaxed);
        }
        Response::Batches(batches) => {
            let bytes: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
            CATCH_UP_SERVED_BYTES.add(bytes as u64);
        }
        _ => {}
    }
    Ok(response)
}

/// The read behind a request, of which segment it is, and the reign that this one knows.
pub(crate) fn permit(node: &Node, request: &Request) -> Result<(SegmentId, Read, Epoch), Refusal> {
    let id = request.segment().ok_or_else(|| Refusal::Malformed {
        what: "a read without a segment".to_owned(),
    })?;
    let segments = node.segments();
    let segment = segments.get(&id).ok_or(Refusal::UnknownSegment { segment: id })?;
    Ok((id, segment.permit(request)?, segment.epoch()))
}
