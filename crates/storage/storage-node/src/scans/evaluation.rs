//! Runs one scan request: builds its pages, and hands each one to the engine's scanner.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use engine::{PageScan, Scanner};
use segment::Read;
use units::SegmentId;
use wire_format::scan::ANSWER_BYTES_MAX;
use wire_format::{Refusal, Response};

use crate::config::SCAN_TIME_MAX;
use crate::metrics::{SCAN_PAGES, SCAN_SECONDS};
use crate::node::Node;
use crate::reads::{self, Failure};
use crate::work::ReadWork;

/// How long a scan runs before it lets commits go first.
const TIME_SLICE: Duration = Duration::from_millis(1);
/// It then rests at most this long, so that constant writes cannot starve it.
const REST: Duration = Duration::from_millis(1);

/// The answer for as many pages as the time allows.
pub(super) fn run(
    node: &Node,
    scanners: &[Arc<dyn Scanner>],
    work: &ReadWork,
    context: &[Bytes],
) -> Result<Response, Failure> {
    let (id, read, epoch) = reads::permit(node, &work.request).map_err(Failure::Refused)?;
    let Read::Pages {
        path,
        read_point,
        first,
        count,
    } = read
    else {
        unreachable!("a segment permits a scan as a read of pages");
    };
    let began = Instant::now();
    let mut scan = begin(node, scanners, id, context)?;
    let (mut evaluated, mut scanned_count, mut slice_began) = (Ok(()), 0, began);
    let visited = node
        .store
        .visit_pages(id, &path, read_point, first, count, &mut |block, page| {
            evaluated = contain(|| scan.evaluate(block, page));
            scanned_count += 1;
            if evaluated.is_err() {
                return ControlFlow::Break(());
            }
            if TIME_SLICE <= slice_began.elapsed() {
                if SCAN_TIME_MAX <= began.elapsed() || work.reply.answers.is_closed() {
                    return ControlFlow::Break(());
                }
                yield_to_commits(node);
                slice_began = Instant::now();
            }
            ControlFlow::Continue(())
        });
    visited.map_err(|error| Failure::Read(error, epoch))?;
    evaluated?;
    if scanned_count == 0 {
        return Err(unsupported("the scan begins after the last possible block"));
    }
    let answer = contain(|| scan.finish())?;
    if ANSWER_BYTES_MAX < answer.len() {
        return Err(unsupported("the scan's answer is too large"));
    }
    SCAN_SECONDS.observe_duration(began.elapsed());
    SCAN_PAGES.add(u64::from(scanned_count));
    node.pages_read.fetch_add(u64::from(scanned_count), Ordering::Relaxed);
    Ok(Response::Scanned {
        count: scanned_count,
        answer,
    })
}

fn begin(
    node: &Node,
    scanners: &[Arc<dyn Scanner>],
    segment: SegmentId,
    context: &[Bytes],
) -> Result<Box<dyn PageScan>, Failure> {
    let engine = node.segments().get(&segment).map(|segment| segment.engine().clone());
    let engine = engine.ok_or(Failure::Refused(Refusal::UnknownSegment { segment }))?;
    let scanner = scanners.iter().find(|scanner| scanner.engine() == engine);
    let scanner = scanner.ok_or_else(|| unsupported(format!("this node cannot scan pages of {engine}")))?;
    contain(|| scanner.begin(context))?.map_err(unsupported)
}

/// A nice level would not help here: Linux weighs it only against threads of the same session or cgroup.
fn yield_to_commits(node: &Node) {
    if node.has_waiting_log() && supervision::is_every_processor_taken() {
        thread::sleep(REST);
    } else if node.is_busy() {
        thread::yield_now();
    }
}

/// A scanner shares no state, so its panic fails only the request. A panic of the page store still ends the node.
fn contain<T>(body: impl FnOnce() -> T) -> Result<T, Failure> {
    telemetry::contain(body).map_err(|_| unsupported("the scanner panicked, which is a bug; see the node's log"))
}

fn unsupported(what: impl ToString) -> Failure {
    Failure::Refused(Refusal::ScanUnsupported { what: what.to_string() })
}
