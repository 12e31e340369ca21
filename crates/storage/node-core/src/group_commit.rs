//! What the decisions of one group commit come to.

use std::collections::BTreeSet;

use page_store::{JournalEntry, PageStore};
use segment::{Effect, PartId};
use units::SegmentId;
use wire_format::message::{Member, Refusal, Request, Response};

/// A question of a segment to another copy of its group.
#[derive(Clone, Debug)]
pub struct Question {
    /// Who asks.
    pub segment: SegmentId,
    /// Who is asked.
    pub peer: Member,
    /// What.
    pub request: Request,
    /// Which part of a pass it is for, if it asks for versions.
    pub part: Option<PartId>,
}

/// Everything that a group commit holds. `R` names the way back to the caller.
#[derive(Clone, Debug)]
pub struct GroupCommit<R> {
    /// To be journaled, in this order.
    pub entries: Vec<JournalEntry>,
    /// To be sent once the entries are synced.
    pub answers: Vec<(R, Response)>,
    /// To be asked. One that gets lost is asked again by a later group commit.
    pub questions: Vec<Question>,
    /// Segments that are gone once the entries are synced.
    pub removed: BTreeSet<SegmentId>,
}

impl<R> Default for GroupCommit<R> {
    fn default() -> GroupCommit<R> {
        GroupCommit {
            entries: Vec::new(),
            answers: Vec::new(),
            questions: Vec::new(),
            removed: BTreeSet::new(),
        }
    }
}

impl<R> GroupCommit<R> {
    /// Sorts a segment's effects. `reply` is the way of its one answer.
    pub(crate) fn take(&mut self, segment: SegmentId, effects: Vec<Effect>, mut reply: Option<R>) {
        for effect in effects {
            match effect {
                Effect::KeepState(bytes) => self.entries.push(JournalEntry::State { segment, bytes }),
                Effect::KeepBatch(batch) => self.entries.push(JournalEntry::Batch { segment, batch }),
                Effect::Remove => {
                    self.entries.push(JournalEntry::removal(segment));
                    self.removed.insert(segment);
                }
                Effect::Answer(response) => self.answers.extend(reply.take().map(|reply| (reply, response))),
                Effect::Fetch { peer, request } => self.ask(segment, peer, request, None),
                Effect::Take { peer, request, part } => self.ask(segment, peer, request, Some(part)),
                Effect::Read(_) => unreachable!("a read waits for no turn"),
            }
        }
    }

    fn ask(&mut self, segment: SegmentId, peer: Member, request: Request, part: Option<PartId>) {
        self.questions.push(Question {
            segment,
            peer,
            request,
            part,
        });
    }

    /// Refuses a request for a volume whose keys are missing, unless it is a removal. Otherwise it returns `reply`, and the request
    /// is to be decided. A batch that the store cannot encrypt would fail the group commit of all volumes.
    pub fn admit(&mut self, store: &PageStore, reply: R, request: &Request) -> Option<R> {
        let missing = match request {
            Request::RemoveSegment { .. } => None,
            Request::CreateSegment { volume, .. } => store.missing_volume_key(*volume),
            _ => request.segment().and_then(|segment| store.missing_key(segment)),
        };
        let Some(what) = missing.map(|missing| missing.to_string()) else {
            return Some(reply);
        };
        self.answers.push((reply, Response::Refused(Refusal::Stopped { what })));
        None
    }

    /// Takes the questions that are to be sent. A segment whose keys are missing asks nothing, because it could not store the answer.
    pub fn take_questions(&mut self, store: &PageStore) -> Vec<Question> {
        self.questions
            .retain(|question| store.missing_key(question.segment).is_none());
        std::mem::take(&mut self.questions)
    }

    /// The journal did not take the entries: every answer becomes a refusal.
    pub fn refuse_all(&mut self, reason: &str) {
        for (_, response) in &mut self.answers {
            *response = Response::Refused(Refusal::Stopped {
                what: reason.to_owned(),
            });
        }
    }
}
