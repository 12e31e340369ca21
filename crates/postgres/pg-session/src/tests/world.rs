//! The memory of a shared state and the socket of a client, under a backend that may be killed at any step.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::panic::resume_unwind;

use super::{encryption, flush, say};
use crate::layout::{self, Area, HEADS_BYTES, SHARED_STATE_BYTES};
use crate::*;

/// What outlives a backend.
pub(super) struct World {
    pub(super) memory: Vec<u8>,
    pub(super) published: Conversation,
    pub(super) counts: (usize, usize),
    pub(super) from_client: VecDeque<u8>,
    pub(super) to_client: Vec<u8>,
    /// Bytes that the socket takes or gives at once.
    pub(super) piece_bytes: usize,
    /// Steps until the backend is killed.
    pub(super) steps_left: usize,
    /// Those of a client with TLS.
    pub(super) secrets: Option<Secrets>,
}

pub(super) struct Killed;

impl World {
    pub(super) fn new(from_client: Vec<u8>, piece_bytes: usize) -> World {
        World {
            memory: vec![0; SHARED_STATE_BYTES],
            published: Conversation::default(),
            counts: (0, 0),
            from_client: from_client.into(),
            to_client: Vec::new(),
            piece_bytes,
            steps_left: usize::MAX,
            secrets: None,
        }
    }

    fn step(&mut self) {
        self.steps_left = self
            .steps_left
            .checked_sub(1)
            .unwrap_or_else(|| resume_unwind(Box::new(Killed)));
    }

    pub(super) fn left(&self) -> Conversation {
        self.published.with_counts(self.counts.0, self.counts.1)
    }

    /// A backend that has greeted its client.
    pub(super) fn greet(&mut self) -> SharedState<&mut World> {
        let (secrets, mut shared_state) = (self.secrets.take(), SharedState::take_up(self, Conversation::default()));
        if let Some(secrets) = secrets {
            shared_state.encrypt(&secrets, encryption::FIRST, encryption::FIRST);
        }
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
        shared_state
    }

    /// What the endpoint reads.
    pub(super) fn heads(&self) -> Heads {
        let mut heads = Heads(*self.memory.first_chunk().expect("a shared state"));
        let head = &mut heads.0[layout::head_at(0)..];
        self.published.write_head(head.first_chunk_mut().expect("a head"));
        head[layout::RECEIVED_AT..][..4].copy_from_slice(&(self.counts.0 as u32).to_le_bytes());
        head[layout::SENT_AT..][..4].copy_from_slice(&(self.counts.1 as u32).to_le_bytes());
        assert_eq!(heads.conversation(), Some(self.left()));
        heads
    }

    /// What the endpoint keeps once the backend is gone.
    pub(super) fn detach(&mut self) -> DetachedSession {
        let heads = self.heads();
        self.memory[..HEADS_BYTES].copy_from_slice(&heads.0);
        let last = std::mem::replace(&mut self.memory, vec![0; SHARED_STATE_BYTES]);
        DetachedSession::pack(|at, bytes| (&last[at..]).read_exact(bytes))
            .expect("all parts lie within the shared state")
    }

    pub(super) fn attach(&mut self, detached_session: &DetachedSession) -> SharedState<&mut World> {
        let unpacked = detached_session.unpack(&[], |at, bytes| (&mut self.memory[at..]).write_all(bytes));
        unpacked.expect("all parts lie within the shared state");
        SharedState::take_up(self, detached_session.heads().conversation().expect("it was published"))
    }

    /// Another backend, whose shared state has nothing but what the endpoint brings.
    pub(super) fn take_up(&mut self) -> SharedState<&mut World> {
        let detached_session = self.detach();
        self.attach(&detached_session)
    }
}

impl Channel for &mut World {
    fn area(&mut self, area: Area) -> &mut [u8] {
        &mut self.memory[area.range()]
    }

    fn publish(&mut self, conversation: &Conversation) {
        self.step();
        (self.published, self.counts) = (*conversation, (0, 0));
        self.step();
    }

    fn receive(&mut self, area: Area, into: Range<usize>) -> io::Result<usize> {
        let received = match area {
            Area::Records => self.published.records.received as usize,
            _ => self.published.received,
        };
        assert_eq!((self.counts.0, received), (0, into.start));
        assert!(!into.is_empty());
        let count = into.len().min(self.piece_bytes).min(self.from_client.len());
        if count == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let bytes: Vec<u8> = self.from_client.drain(..count).collect();
        self.area(area)[into][..count].copy_from_slice(&bytes);
        self.counts.0 = count;
        self.step();
        Ok(count)
    }

    fn send(&mut self, from: Range<usize>) -> io::Result<usize> {
        assert_eq!((self.counts.1, self.published.sent), (0, from.start));
        assert!(from.end <= self.published.outbox.released);
        let bytes = self.area(Area::Outbox)[from].to_vec();
        self.send_record(&bytes)
    }

    fn send_record(&mut self, rest: &[u8]) -> io::Result<usize> {
        assert_eq!(self.counts.1, 0);
        let count = rest.len().min(self.piece_bytes);
        self.to_client.extend(&rest[..count]);
        self.counts.1 = count;
        self.step();
        Ok(count)
    }
}
