//! What the next backend does about the request that the last one left.

use super::{Catching, Channel, SharedState};
use crate::conversation::{Block, Completion, Rest, Written};
use crate::message;

/// Whether a commit came through, as far as the next backend can tell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It did.
    Committed,
    /// It did not, and never will.
    Lost,
    /// Nobody knows.
    Unknown,
}

/// Why a request fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Nothing of it has lasted.
    Transaction,
    /// Something of it may have.
    Outcome,
    /// Its commit came through, and more was to follow.
    Answer,
}

impl Loss {
    /// The body of the error. Pools keep a connection after either SQLSTATE, and programs repeat a transaction after the first.
    pub fn error(self) -> Vec<u8> {
        const LOOK: &str = "The session is still usable. Check whether the transaction committed before retrying.";
        let (code, text, hint) = match self {
            Loss::Transaction => (
                "40001",
                "borealis: the server has ended, and the transaction with it",
                "The session is still usable. Retry the transaction.",
            ),
            Loss::Outcome => (
                "40003",
                "borealis: the server has ended, and it is not known how much of the request was committed",
                LOOK,
            ),
            Loss::Answer => (
                "40003",
                "borealis: the server has ended after a commit of the request, and the rest of it was not done",
                LOOK,
            ),
        };
        message::error("ERROR", code, text, hint)
    }
}

/// What the backend puts out before it reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Nothing.
    Nothing,
    /// The end of the answer to a commit that came through.
    Completion(Completion),
    /// An error.
    Error(Loss),
}

/// How a backend goes on with a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Resumption {
    /// The transaction block that the client is in. What it did there is lost, so no commit of it may succeed.
    pub block: Block,
    /// What it waits for.
    pub answer: Answer,
}

impl<B: Channel> SharedState<B> {
    /// Decides; `verdict` is that on [`Conversation::commit`](crate::Conversation::commit), if there is one. The caller restores the
    /// session, puts the answer, and releases it before it reads. If it dies before that, the next backend decides the same.
    pub fn resume(&mut self, verdict: Verdict) -> Resumption {
        let conversation = &mut self.conversation;
        let mut resumption = Resumption {
            block: conversation.block,
            answer: Answer::Nothing,
        };
        let mut has_come_through = false;
        if let Some(from) = conversation.request.and_then(|request| request.repeatable_from) {
            (conversation.handed, conversation.unhanded, conversation.request) = (from, 0, None);
        } else if let Some(request) = &mut conversation.request {
            if let Some(commit) = request.commit.as_mut().filter(|commit| !commit.has_come_through) {
                match verdict {
                    Verdict::Committed => commit.has_come_through = true,
                    Verdict::Lost => request.commit = None,
                    Verdict::Unknown => (request.commit, request.has_committed) = (None, true),
                }
            }
            resumption.answer = match request.commit.map(|commit| commit.rest) {
                _ if request.has_failed => Answer::Nothing,
                Some(Rest::Nothing) => Answer::Nothing,
                Some(Rest::Completion(completion)) => Answer::Completion(completion),
                Some(Rest::Unknown) => Answer::Error(Loss::Answer),
                None if request.has_committed => Answer::Error(Loss::Outcome),
                None => Answer::Error(Loss::Transaction),
            };
            has_come_through = !request.has_failed && !matches!(resumption.answer, Answer::Error(_));
            resumption.block = match (request.leaves_block, has_come_through) {
                (false, _) => Block::None,
                (true, true) => Block::Open,
                (true, false) => Block::Failed,
            };
            self.catching = match request.awaits_ready {
                true => Some(Catching::OwesSync),
                false => (!has_come_through).then_some(Catching::UntilSync),
            };
        }
        if !has_come_through {
            conversation.outbox.written = conversation.outbox.released;
            conversation.journal.written = conversation.journal.released;
        }
        if conversation.sent == conversation.outbox.written {
            (conversation.sent, conversation.outbox) = (0, Written::default());
        }
        self.publish();
        self.resume_unnamed();
        if matches!(resumption.answer, Answer::Error(_)) {
            // The request may have replaced it.
            self.drop_unnamed();
            self.note_unnamed();
        }
        resumption
    }

    /// Discards the rest of the request at hand, as PostgreSQL does after an error. The next message that is read is a `Sync`.
    pub(crate) fn skip_request(&mut self) {
        self.is_discarding = true;
        self.catching = self.conversation.request.map(|request| match request.awaits_ready {
            true => Catching::OwesSync,
            false => Catching::UntilSync,
        });
    }
}
