//! What the endpoint keeps of a client that has no backend: the bytes of its last shared state that the next backend needs.
//!
//! A shared state is its backend's, which maps it once: mapping one for each client would cost more than a short transaction.

use crate::heads::Heads;
use crate::layout::HEADS_BYTES;

/// See the module. The default is that of a client that has had no backend yet.
pub struct DetachedSession {
    heads: Box<Heads>,
    /// What stood at [`Heads::needed`], one part after the other.
    needed: Vec<u8>,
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

    /// They tell how the client stands.
    pub fn heads(&self) -> &Heads {
        &self.heads
    }
}
