//! The journal thread: whatever is queued, one write, one sync, then the answers.
//!
//! It serves the connections that the log comes on itself, so that a batch passes from the socket to the journal, and its
//! answer back, without waking another thread.

use std::collections::BTreeMap;
use std::time::Instant;

use node_core::{NotRepaired, Question, Segments};
use page_store::{AppendError, JournalEntry};
use segment::{Forgets, PartId, RepairStep, Segment, Taken};
use tokio::sync::{mpsc, oneshot};
use units::SegmentId;
use wire_format::message::{Request, Response};

use crate::load::LOAD;
use crate::metrics::{APPEND_BYTES, CATCH_UP_BYTES, SYNC_SECONDS, SYNCS_FAILED};
use crate::network::{Connection, Served};
use crate::node::{LINKS_MAX, Node};
use crate::ticks::Ticks;
use crate::work::{ReplyTo, Work};

/// Requests waiting for the journal thread; beyond it connections are no longer read.
pub(crate) const QUEUE_MAX: usize = 4096;
/// Requests taken in one group commit, at most.
const GROUP_COMMIT_MAX: usize = 1024;

type GroupCommit = node_core::GroupCommit<ReplyTo>;

/// Serves the connections for the log, and runs group commits, until no more connections can come. An error means that the journal
/// is closed: then only a restart helps, and it says why.
///
/// What is written and synced here blocks the thread, which has nothing better to do: every connection it serves waits for
/// just that, and what arrives meanwhile makes the next group commit.
pub(crate) async fn run(
    served: Served,
    mut queue: mpsc::Receiver<Work>,
    mut connections: mpsc::Receiver<Connection>,
    questions: mpsc::Sender<Question>,
) -> Result<(), String> {
    let node = served.node.clone();
    let serving = async {
        while let Some(connection) = connections.recv().await {
            tokio::spawn(connection.converse(served.clone()));
        }
    };
    let committing = async {
        let mut ticks = Ticks::new(node.now());
        let mut timer = std::pin::pin!(tokio::time::sleep_until(node.instant_at(ticks.next())));
        let mut taken = Vec::with_capacity(GROUP_COMMIT_MAX);
        loop {
            let next_tick = node.instant_at(ticks.next());
            if timer.deadline() != next_tick {
                timer.as_mut().reset(next_tick);
            }
            tokio::select! {
                biased;
                _ = queue.recv_many(&mut taken, GROUP_COMMIT_MAX) => ticks.note_input(),
                () = &mut timer => {}
            }
            let mut group_commit = GroupCommit::default();
            let (mut rooms, mut waiting) = (Vec::new(), Vec::new());
            let mut ending = None;
            for work in taken.drain(..) {
                match work {
                    Work::Request { reply, request, room } => {
                        decide(&node, &mut group_commit, reply, &request);
                        rooms.push(room);
                    }
                    Work::Fetched { segment, response } => fetched(&node, &mut group_commit, segment, response),
                    Work::Taken { segment, part, taken } => {
                        versions_taken(&node, &mut group_commit, segment, part, taken)
                    }
                    Work::Repairing { segment, step, done } => {
                        waiting.extend(repair_step(&node, &mut group_commit, segment, step, done))
                    }
                    Work::End { done } => ending = Some(done),
                }
            }
            tick_if_due(&node, &mut group_commit, &mut ticks);
            let journaled = finish(&node, group_commit, &questions);
            for done in waiting {
                // A caller that has gone meanwhile needs no answer.
                let _ = done.send(journaled.is_ok());
            }
            if let Err(AppendError::Closed(reason)) = journaled {
                return Err(reason);
            }
            if let Some(done) = ending {
                // The first group commit journals what is forgotten, the second one tells the store.
                for _ in 0..2 {
                    let mut group_commit = GroupCommit::default();
                    tick(&node, &mut group_commit, Some(Forgets::WhatAllHave));
                    finish(&node, group_commit, &questions).map_err(|error| error.to_string())?;
                }
                // The caller may have lost patience.
                let _ = done.send(());
                return Ok(());
            }
        }
    };
    tokio::select! {
        () = serving => Ok(()),
        ended = committing => ended,
    }
}

fn decide(node: &Node, group_commit: &mut GroupCommit, reply: ReplyTo, request: &Request) {
    let Some(id) = request.segment() else {
        group_commit.answers.push((reply, Response::Status(node.status())));
        return;
    };
    let Some(reply) = group_commit.admit(&node.store, reply, request) else {
        return;
    };
    if matches!(request, Request::Append { .. }) {
        node.note_log();
    }
    node.segments().request(group_commit, reply, id, request);
}

fn fetched(node: &Node, group_commit: &mut GroupCommit, id: SegmentId, response: Option<Response>) {
    if let Some(Response::Batches(batches)) = &response {
        let bytes: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
        CATCH_UP_BYTES.add(bytes as u64);
    }
    if let Err(refusal) = node.segments().fetched(group_commit, node.now(), id, response) {
        tracing::info!(segment = %id, %refusal, "segment.fetch: another peer is asked");
    }
}

/// A peer gave versions, or did not.
fn versions_taken(node: &Node, group_commit: &mut GroupCommit, id: SegmentId, part: PartId, taken: Taken) {
    let mut segments = node.segments();
    let standing = |segments: &Segments| segments.get(&id).map(|one| (one.complete(), one.is_copying()));
    let Some((complete, copying)) = standing(&segments) else {
        return;
    };
    if let Err(refusal) = segments.taken(group_commit, node.now(), id, part, taken) {
        tracing::debug!(segment = %id, %refusal, "segment.copy: another peer is asked");
    }
    let segment = &segments[&id];
    if complete != segment.complete() {
        let (through, (bytes, _)) = (segment.complete(), segment.copied_bytes());
        tracing::info!(segment = %id, after = %complete, %through, bytes, "segment.copy: taken from the layers of peers");
    }
    if copying && !segment.is_copying() {
        tracing::info!(segment = %id, complete = %segment.complete(), "segment.whole");
    }
}

/// A copy is being repaired: a step of that. Answers with whom to tell once it is synced.
fn repair_step(
    node: &Node,
    group_commit: &mut GroupCommit,
    id: SegmentId,
    step: RepairStep,
    done: oneshot::Sender<bool>,
) -> Option<oneshot::Sender<bool>> {
    let is_last = matches!(step, RepairStep::Repaired);
    let mut segments = node.segments();
    match segments.repair(group_commit, &node.store, id, step) {
        Ok(()) => {
            if is_last {
                let complete = segments[&id].complete();
                tracing::info!(segment = %id, %complete, "segment.repair: the segment counts towards the quorum again");
            }
            Some(done)
        }
        Err(NotRepaired::MoreIsLost) => {
            // A caller that has gone meanwhile needs no answer.
            let _ = done.send(false);
            None
        }
        // Who waits hears that nobody is left to tell it anything.
        Err(NotRepaired::Gone) => None,
    }
}

/// Whether log comes in, and the journal is half as long as it may become: what comes until the next look could be more than there
/// is room for.
fn has_long_journal(node: &Node) -> bool {
    node.is_busy() && node.journal_retained_bytes_max / 2 < node.store.journal_bytes()
}

fn tick_if_due(node: &Node, group_commit: &mut GroupCommit, ticks: &mut Ticks) {
    let now = node.now();
    if now < ticks.next() {
        return;
    }
    let is_forgetting_due = ticks.take_forgetting(now) || has_long_journal(node);
    let forgets = match is_forgetting_due && ticks.take_quiet(now, node.store.journal_offset()) {
        true => Forgets::WhatAllHave,
        false => Forgets::WhatNobodyAsksFor,
    };
    tick(node, group_commit, is_forgetting_due.then_some(forgets));
    ticks.note_tick(now, node.segments().next_deadline());
}

fn tick(node: &Node, group_commit: &mut GroupCommit, forgets: Option<Forgets>) {
    let mut segments = node.segments();
    let is_crowded = forgets.is_some() && {
        let links: usize = segments.values().map(Segment::links_held).sum();
        let (bytes, bytes_max) = (node.store.journal_bytes(), node.journal_retained_bytes_max);
        // Connected regions may take the journal to one and a half times its limits, and no further.
        let has_reserve = links <= LINKS_MAX + LINKS_MAX / 2 && bytes <= bytes_max.saturating_add(bytes_max / 2);
        segments.spare_above(match has_reserve {
            true => node.subscribers.spared_above(bytes_max / 2),
            false => BTreeMap::new(),
        });
        LINKS_MAX < links || bytes_max < bytes
    };
    if forgets.is_some() {
        segments.keep_durable(group_commit);
    }
    for standing in segments.tick(group_commit, node.now(), forgets, is_crowded) {
        standing.tell(&node.store);
    }
}

/// Journals, syncs, and only then lets anything out (`docs/internals/protocol.md`: a segment never acknowledges, and never promises,
/// what a power cut can take away).
fn finish(node: &Node, mut group_commit: GroupCommit, questions: &mpsc::Sender<Question>) -> Result<(), AppendError> {
    let journaled = journal(node, &group_commit);
    match &journaled {
        Ok(()) => {
            node.segments().synced(&group_commit);
            for removed in &group_commit.removed {
                tracing::info!(segment = %removed, "segment.remove");
            }
            if !group_commit.entries.is_empty() && node.stopped().is_some() {
                tracing::info!("journal.resume");
                node.set_stopped(None);
            }
        }
        Err(error) => {
            let reason = error.to_string();
            for (segment, error) in node.segments().roll_back(&group_commit, &node.store) {
                tracing::error!(%segment, %error, "segment.damaged");
            }
            group_commit.refuse_all(&reason);
            if node.stopped().as_ref() != Some(&reason) {
                tracing::error!(%error, "journal.stop: no more log is taken");
                node.set_stopped(Some(reason));
            }
        }
    }
    send(std::mem::take(&mut group_commit.answers));
    node.subscribers.note_group_commit();
    for question in group_commit.take_questions(&node.store) {
        // A question that finds the queue full is asked again by a tick, when the segment no longer waits for its answer.
        let _ = questions.try_send(question);
    }
    journaled
}

fn journal(node: &Node, group_commit: &GroupCommit) -> Result<(), AppendError> {
    if group_commit.entries.is_empty() {
        return Ok(());
    }
    for entry in &group_commit.entries {
        if let JournalEntry::Batch { batch, .. } = entry {
            APPEND_BYTES.observe(batch.bytes().len() as u64);
        }
    }
    let began = Instant::now();
    LOAD.sync_begins(began);
    let synced = node
        .store
        .append(&group_commit.entries)
        .and_then(|()| node.store.sync());
    let took = began.elapsed();
    LOAD.sync_ended(took);
    if let Some(upkeep) = node.upkeep.get() {
        upkeep.unpark();
    }
    match &synced {
        Ok(()) => SYNC_SECONDS.observe_duration(took),
        Err(_) => SYNCS_FAILED.increment(),
    }
    synced
}

/// Sends the answers. Of several acknowledgements for one connection only the last says anything.
fn send(answers: Vec<(ReplyTo, Response)>) {
    let mut acknowledged = BTreeMap::new();
    for (reply, response) in answers {
        match &response {
            Response::Appended { segment, .. } if reply.is_posted() => {
                acknowledged.insert((reply.connection(), *segment), (reply, response));
            }
            _ => reply.send(&response),
        }
    }
    for (reply, response) in acknowledged.into_values() {
        reply.send(&response);
    }
}
