//! What the endpoint keeps of a client that has no backend: the bytes of its last shared state that the next backend needs.
//!
//! A shared state is its backend's, which maps it once: mapping one for each client would cost more than a short transaction.

use std::io;

use crate::heads::Heads;
use crate::layout::{BOX_BYTES, HEADS_BYTES};

/// See the module. The default is that of a client that has had no backend yet.
#[derive(Clone)]
pub struct DetachedSession {
    pub(crate) heads: Box<Heads>,
    /// What stood at [`Heads::needed`], one part after the other.
    pub(crate) needed: Vec<u8>,
}

impl Default for DetachedSession {
    fn default() -> DetachedSession {
        DetachedSession {
            heads: Box::new(Heads([0; HEADS_BYTES])),
            needed: Vec::new(),
        }
    }
}

impl DetachedSession {
    /// Of a shared state whose backend has given its client back, or has ended. `read` fills a buffer from a place of the shared state.
    pub fn pack<E>(mut read: impl FnMut(usize, &mut [u8]) -> Result<(), E>) -> Result<DetachedSession, E> {
        let mut detached_session = DetachedSession::default();
        read(0, &mut detached_session.heads.0)?;
        detached_session.needed = vec![0; detached_session.heads.needed().map(|part| part.len()).sum()];
        let mut at = 0;
        for part in detached_session.heads.needed() {
            read(part.start, &mut detached_session.needed[at..][..part.len()])?;
            at += part.len();
        }
        Ok(detached_session)
    }

    /// Into the shared state of a backend that has no client, with the endpoint's `notes`. `write` puts bytes at a place of the shared
    /// state.
    pub fn unpack<E>(&self, notes: &[u8], mut write: impl FnMut(usize, &[u8]) -> Result<(), E>) -> Result<(), E> {
        write(0, &[&self.heads.0, notes].concat())?;
        let mut at = 0;
        for part in self.heads.needed() {
            write(part.start, &self.needed[at..][..part.len()])?;
            at += part.len();
        }
        Ok(())
    }

    /// Fills a buffer with what stood at this place of the shared state. Fails for bytes that no backend needs.
    pub fn read_at(&self, at: usize, into: &mut [u8]) -> io::Result<()> {
        let mut found = self.heads.0.get(at..);
        let mut rest = &self.needed[..];
        for part in self.heads.needed() {
            if part.contains(&at) {
                found = Some(&rest[at - part.start..part.len()]);
            }
            rest = &rest[part.len()..];
        }
        io::Read::read_exact(&mut found.unwrap_or_default(), into)
    }

    /// Adds bytes that were taken from the client's socket, and that no backend has seen. `false`: they do not fit, and nothing changes.
    pub fn push_input(&mut self, input: &[u8]) -> bool {
        let Some(before) = self.heads.conversation().filter(|_| input.len() <= BOX_BYTES) else {
            return false;
        };
        let after = before.with_counts(input.len(), 0);
        if !after.is_consistent() {
            return false;
        }
        let mut needed = Vec::new();
        for (part, added) in before.parts().into_iter().zip([input, &[], &[], &[]]) {
            let at = needed.len();
            needed.resize(at + part.len(), 0);
            if self.read_at(part.start, &mut needed[at..]).is_err() {
                return false;
            }
            needed.extend_from_slice(added);
        }
        self.needed = needed;
        self.heads.set_conversation(&after);
        true
    }

    /// They tell how the client stands.
    pub fn heads(&self) -> &Heads {
        &self.heads
    }
}
