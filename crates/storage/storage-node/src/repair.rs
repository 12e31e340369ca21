//! The repair thread: it carries out what the [`Repairer`] asks for, and yields to everything else.

use std::time::Duration;

use node_core::repairer::{RepairEffect, RepairError, RepairInput, Repairer, Subject};
use node_link::{Caller, Stream};
use tokio::sync::{mpsc, oneshot, watch};
use wire_format::Member;
use wire_format::message::{Request, Response};

use crate::metrics::{MEND_BYTES, MEND_FAILED};
use crate::node::Node;
use crate::work::Work;
use crate::{peers, upkeep};

/// The time between two checks for lost data. A damaged segment wakes the thread earlier.
const PAUSE: Duration = Duration::from_secs(1);
/// After an attempt that came to nothing.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long a peer may take for its answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(9);
/// Bytes of versions asked of a peer at once, as layers have them.
const BYTES_MAX: u32 = 1 << 20;

/// Runs until the node stops.
pub(crate) async fn run(node: &Node, caller: &Caller, work: &mpsc::Sender<Work>, stop: &watch::Receiver<bool>) {
    upkeep::yield_to_others();
    let mut repairer = Repairer::new(RETRY_PAUSE, BYTES_MAX);
    let (mut input, mut connection) = (RepairInput::Rested, None);
    while !*stop.borrow() {
        input = match repairer.step(node.now(), input, &node.store, &|| node.segments()) {
            RepairEffect::Rest => {
                connection = None;
                tokio::select! {
                    () = tokio::time::sleep(PAUSE) => {}
                    () = node.damage.notified() => {}
                }
                RepairInput::Rested
            }
            RepairEffect::Ask(peer, request) => RepairInput::Answer(ask(caller, &mut connection, peer, &request).await),
            RepairEffect::Step(segment, step) => {
                let (done, is_done) = oneshot::channel();
                let is_queued = work.send(Work::Repairing { segment, step, done }).await.is_ok();
                RepairInput::Stepped(is_queued && is_done.await == Ok(true))
            }
            RepairEffect::Ended(subject, outcome) => {
                log(subject, outcome);
                RepairInput::Rested
            }
        };
    }
}

/// `connection` is the one to the node that answered last.
async fn ask(
    caller: &Caller,
    connection: &mut Option<(String, Stream)>,
    peer: Member,
    request: &Request,
) -> Result<Box<Response>, String> {
    let stream = connection
        .take()
        .and_then(|(node, stream)| (node == peer.node).then_some(stream));
    let answered = tokio::time::timeout(ANSWER_LIMIT, peers::ask(caller, stream, &peer, &[request])).await;
    let (stream, mut responses) = answered
        .map_err(|_| "no answer in time".to_owned())?
        .map_err(|error| error.to_string())?;
    *connection = Some((peer.node, stream));
    let response = responses.remove(0);
    MEND_BYTES.add(match &response {
        Response::Versions(versions) => versions.content.len() as u64,
        Response::Batches(batches) => batches.iter().map(|batch| batch.bytes().len() as u64).sum(),
        _ => 0,
    });
    Ok(response.into())
}

fn log(subject: Subject, outcome: Result<(), RepairError>) {
    MEND_FAILED.add(u64::from(!matches!(outcome, Ok(()) | Err(RepairError::Forgone))));
    match (subject, outcome) {
        (Subject::JournalFile(start), Ok(())) => {
            tracing::info!(start, "journal.repair: completed")
        }
        (Subject::JournalFile(start), Err(error @ RepairError::Forgone)) => {
            tracing::info!(start, %error, "journal.repair")
        }
        (Subject::JournalFile(start), Err(error)) => {
            tracing::warn!(start, %error, "journal.repair: failed and will be retried")
        }
        (Subject::Segment(segment), Ok(())) => {
            tracing::info!(%segment, "segment.repair: completed")
        }
        (Subject::Segment(segment), Err(error)) => {
            tracing::warn!(%segment, %error, "segment.repair: failed and will be retried")
        }
    }
}
