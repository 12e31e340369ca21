//! A backend's steps in its client's shared state.
//!
//! Invariant: no byte is written over that the published [`Conversation`] still needs.

mod input;
mod journal;
mod output;
mod records;
mod resumption;
mod unnamed;

use std::io;
use std::ops::Range;
use std::time::SystemTime;

pub use resumption::{Answer, Loss, Resumption, Verdict};

use crate::conversation::{Commit, Conversation, Identity, Phase, Request, Rest};
use crate::layout::Area;
use crate::message::request;
use crate::outlook::PinReason;
use crate::patience::Wait;
use crate::record::{Key, Secrets};

/// The shared state's memory and the client's socket, as a backend has them.
///
/// The kernel counts each transfer in the shared state in the same call, so that no death comes between the two. It counts from the last
/// [`Channel::publish`] on, which precedes each transfer.
pub trait Channel {
    /// The bytes of an area.
    fn area(&mut self, area: Area) -> &mut [u8];
    /// Makes this the conversation that counts, in one step.
    fn publish(&mut self, conversation: &Conversation);
    /// Fills a part of an area from the socket, without waiting. 0: the client has closed it.
    fn receive(&mut self, area: Area, into: Range<usize>) -> io::Result<usize>;
    /// Sends a part of the outbox, or its beginning, without waiting.
    fn send(&mut self, from: Range<usize>) -> io::Result<usize>;
    /// The same for the rest of a record of TLS.
    fn send_record(&mut self, rest: &[u8]) -> io::Result<usize>;
}

/// What a backend derives from the secrets of a client with TLS.
struct Keys {
    suite: u16,
    client: Key,
    server: Key,
    /// Room for the record at hand.
    record: Vec<u8>,
}

/// What a backend that has taken a client up does with the rest of a request that was cut off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Catching {
    /// The client has sent its `Sync` or `Query`: the backend gets a `Sync`, which it answers.
    OwesSync,
    /// The client's messages are discarded up to its `Sync`, as after any error.
    UntilSync,
}

/// See the module.
pub struct SharedState<B> {
    channel: B,
    conversation: Conversation,
    keys: Option<Box<Keys>>,
    catching: Option<Catching>,
    /// The backend does not get the message at hand.
    is_discarding: bool,
    /// The kind of the message at hand; of a `Parse` or `Close`, all of it as far as a box would take it.
    message: Vec<u8>,
    unnamed: unnamed::Unnamed,
    /// The outbox ends amid a message.
    is_amid_message: bool,
}

impl<B: Channel> SharedState<B> {
    /// Goes on from what the last backend has left; a new shared state has the default.
    pub fn take_up(mut channel: B, left: Conversation) -> SharedState<B> {
        let mut shared_state = SharedState {
            keys: Secrets::read(channel.area(Area::Secrets)).as_ref().map(Keys::new),
            channel,
            conversation: left,
            catching: None,
            is_discarding: left.unhanded != 0,
            message: Vec::new(),
            unnamed: unnamed::Unnamed::default(),
            is_amid_message: false,
        };
        shared_state.conversation.attempts += 1;
        shared_state.publish();
        shared_state
    }

    /// How far it is.
    pub fn conversation(&self) -> &Conversation {
        &self.conversation
    }

    /// Its memory and socket.
    pub fn channel(&self) -> &B {
        &self.channel
    }

    /// The same, for the next client.
    pub fn into_channel(self) -> B {
        self.channel
    }

    /// Whether the message at hand is a `Sync`, which commits when all else is answered.
    pub fn is_at_sync(&self) -> bool {
        self.message.first() == Some(&request::SYNC)
    }

    /// The session holds this, or no longer. That counts from the next step on.
    pub fn set_pin(&mut self, pin: PinReason, holds: bool) {
        self.conversation.set_pin(pin, holds);
    }

    /// See [`Conversation::has_preload_pin`].
    pub fn set_preload_pin(&mut self, is_pinned: bool) {
        self.conversation.has_preload_pin = is_pinned;
    }

    /// The backend runs on this volume. No reader of it has to reach what the session has seen of another one.
    pub fn note_volume(&mut self, volume: [u8; 16]) {
        if self.conversation.volume != volume {
            (self.conversation.volume, self.conversation.seen) = (volume, 0);
        }
    }

    /// The client has logged in as this.
    pub fn note_identity(&mut self, identity: Identity) {
        self.conversation.identity = identity;
    }

    /// Before `ReadyForQuery`: the session ends if its client is silent for so long. With 0 it never does, and the clock is not read.
    pub fn start_idle_timeout(&mut self, timeout_ms: u32, now: impl FnOnce() -> SystemTime) {
        self.conversation.idle_timeout_ms = timeout_ms;
        if timeout_ms != 0 {
            let since = now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            self.conversation.idle_since_ms = since.as_millis() as u64;
        }
    }

    /// The session may have seen the log up to here.
    pub fn note_seen(&mut self, lsn: u64) {
        self.conversation.seen = self.conversation.seen.max(lsn);
    }

    /// A backend has looked for the next request of a client that others wait behind, as [`Conversation::patience`] said.
    pub fn note_look(&mut self, wait: Wait, was_silent: bool) {
        self.conversation.patience[wait as usize].note_look(was_silent);
    }

    /// A statement is about to be executed: no backend does that a second time.
    pub fn note_execution(&mut self) {
        if self
            .conversation
            .request
            .is_some_and(|request| request.repeatable_from.is_some())
        {
            self.change_request(|request| request.repeatable_from = None);
        }
    }

    /// The statement at hand begins a transaction block, or ends one.
    pub fn note_block(&mut self, is_in_block: bool) {
        self.change_request(|request| request.leaves_block = is_in_block);
    }

    /// This transaction is about to commit. The outbox has nothing but whole messages of its answer.
    pub fn note_commit(&mut self, epoch: u64, transaction: u64, rest: Rest) {
        self.note_unnamed();
        self.change_request(|request| {
            request.repeatable_from = None;
            request.has_committed |= request.commit.is_some();
            request.commit = Some(Commit {
                epoch,
                transaction,
                has_come_through: false,
                rest,
            });
        });
    }

    /// Something is about to last of which no later backend can find out whether it did.
    pub fn note_lasting(&mut self) {
        self.change_request(|request| (request.commit, request.has_committed) = (None, true));
    }

    /// The backend is crashing. No other one gets the request, and the client gets no error that invites a retry.
    pub fn note_crash(&mut self) {
        self.conversation.set_pin(PinReason::Crashed, true);
        self.publish();
    }

    /// Between two transactions: all that was noted counts, for a backend that may follow at once.
    pub fn settle(&mut self) {
        assert!(self.conversation.is_between_transactions());
        self.conversation.attempts = 0;
        self.release_journal();
        self.publish();
    }

    /// The session is over: the endpoint closes the client.
    pub fn end(&mut self) {
        self.conversation.phase = Phase::Over;
        self.publish();
    }

    fn change_request(&mut self, change: impl FnOnce(&mut Request)) {
        if let Some(request) = &mut self.conversation.request {
            change(request);
            self.publish();
        }
    }

    fn publish(&mut self) {
        self.conversation.check();
        self.channel.publish(&self.conversation);
    }
}
