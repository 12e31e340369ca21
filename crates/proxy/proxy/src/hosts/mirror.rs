//! What the endpoint's proxy keeps of a forwarded client, so that it can go on without the instance's proxy.
//!
//! Invariants:
//! - Input is passed to a second server only if the first one has returned it unread, or with the mark that it may have been executed.
//! - A checkpoint is used only if the client has received exactly the output before it.

use std::io;
use std::time::SystemTime;

use pg_session::DetachedSession;
use wire_format::handover::CancelKey;

use super::link::{Connection, Frame, IDLE_BUFFER_BYTES, WINDOW_BYTES, unexpected};
use crate::mysql_file::decode_key;

/// A client that no server has.
pub(crate) enum Portable {
    /// It waits for the answer to this first message. A client of MariaDB has none.
    New(Vec<u8>),
    /// It has logged in. No server has seen `input`.
    Session {
        notes: Vec<u8>,
        session: DetachedSession,
        input: Vec<u8>,
    },
    /// The same for a client of MariaDB. Its notes are its key, and its session holds the input.
    Mysql {
        key: CancelKey,
        session: Box<innodb_session::DetachedSession>,
    },
}

/// What a frame means for the client.
pub(crate) enum Effect {
    Send(Vec<u8>),
    /// The tunnel has ended. `None`: the client is to be closed.
    End(Option<Portable>),
}

/// See the module.
#[derive(Default)]
pub(crate) struct Mirror {
    /// Known once the client has logged in.
    notes: Option<Vec<u8>>,
    checkpoint: DetachedSession,
    /// It takes the place of that checkpoint for a client of MariaDB.
    mysql: Option<Box<innodb_session::DetachedSession>>,
    /// Output has followed the checkpoint, or input after it was dropped.
    is_stale: bool,
    /// The forwarded input from `position` on.
    input: Vec<u8>,
    position: u64,
    first_message_bytes: usize,
}

impl Mirror {
    pub(crate) fn new(client: Portable) -> Mirror {
        match client {
            Portable::New(input) => Mirror {
                first_message_bytes: input.len(),
                mysql: input.is_empty().then(Box::default),
                input,
                ..Mirror::default()
            },
            Portable::Session { notes, session, input } => Mirror {
                notes: Some(notes),
                checkpoint: session,
                input,
                ..Mirror::default()
            },
            Portable::Mysql { key, mut session } => Mirror {
                notes: Some(key.to_le_bytes().to_vec()),
                input: session.take_input(),
                mysql: Some(session),
                ..Mirror::default()
            },
        }
    }

    /// The frames with which the tunnel of a new mirror begins.
    pub(crate) fn opening(&self, connection: Connection, now: SystemTime) -> io::Result<Vec<Frame>> {
        let session = match (&self.notes, &self.mysql) {
            (None, _) => Vec::new(),
            (Some(_), Some(session)) => session.encode(),
            (Some(_), None) => self.checkpoint.encode(now)?,
        };
        let frames = [Frame::Begin { connection, session }, Frame::Input(self.input.clone())];
        Ok(self.notes.clone().map(Frame::Notes).into_iter().chain(frames).collect())
    }

    /// `None` until the client has logged in.
    pub(crate) fn notes(&self) -> Option<&[u8]> {
        self.notes.as_deref()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.input.len() < WINDOW_BYTES
    }

    /// These bytes are about to be forwarded.
    pub(crate) fn note_input(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// After an error the client is to be closed.
    pub(crate) fn step(&mut self, frame: Frame, now: SystemTime) -> io::Result<Effect> {
        match frame {
            Frame::Notes(notes) => self.notes = Some(notes),
            Frame::Consumed(position) => {
                self.is_stale = true;
                self.discard_before(position)?;
            }
            Frame::Output(output) => {
                self.is_stale = true;
                return Ok(Effect::Send(output));
            }
            Frame::Checkpoint {
                position,
                output,
                session,
            } => {
                match &mut self.mysql {
                    Some(checkpoint) => checkpoint.apply(&session)?,
                    None => self.checkpoint.apply(&session, now)?,
                }
                // The kernel takes input from a socket just before it counts it in the shared state.
                self.is_stale = position < self.position;
                self.discard_before(position.max(self.position))?;
                return Ok(Effect::Send(output));
            }
            Frame::Returned { position, state } => {
                self.discard_before(position)?;
                let input = std::mem::take(&mut self.input);
                return Ok(Effect::End(match self.notes.take() {
                    Some(notes) if self.mysql.is_some() => {
                        let mut session = Box::new(innodb_session::DetachedSession::decode(&state)?);
                        session.push_input(&input);
                        Some(Portable::Mysql {
                            key: decode_key(&notes)?,
                            session,
                        })
                    }
                    Some(notes) => Some(Portable::Session {
                        notes,
                        session: DetachedSession::decode(&state, now)?,
                        input,
                    }),
                    None => input.is_empty().then_some(Portable::New(state)),
                }));
            }
            Frame::Closed => return Ok(Effect::End(None)),
            _ => return Err(unexpected()),
        }
        Ok(Effect::Send(Vec::new()))
    }

    /// The client after its tunnel has failed. `None`: it is to be closed.
    pub(crate) fn recover(self) -> Option<Portable> {
        match self.notes {
            _ if self.is_stale => None,
            Some(notes) if self.mysql.is_some() => {
                let mut session = self.mysql?;
                session.push_doubtful_input(&self.input);
                Some(Portable::Mysql {
                    key: decode_key(&notes).ok()?,
                    session,
                })
            }
            Some(notes) => Some(Portable::Session {
                notes,
                session: self.checkpoint.interrupted(&self.input)?,
                input: Vec::new(),
            }),
            None => (self.input.len() == self.first_message_bytes).then_some(Portable::New(self.input)),
        }
    }

    fn discard_before(&mut self, position: u64) -> io::Result<()> {
        let count = position
            .checked_sub(self.position)
            .filter(|count| *count <= self.input.len() as u64);
        self.input.drain(..count.ok_or_else(unexpected)? as usize);
        self.input.shrink_to(IDLE_BUFFER_BYTES);
        self.position = position;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    fn after(input: &[u8], frames: &[&Frame]) -> Mirror {
        let mut mirror = Mirror::new(Portable::New(b"first".to_vec()));
        mirror.note_input(input);
        frames
            .iter()
            .for_each(|frame| assert!(mirror.step((*frame).clone(), NOW).is_ok()));
        mirror
    }

    fn state() -> Vec<u8> {
        DetachedSession::default().encode(NOW).unwrap()
    }

    #[test]
    fn a_first_message_is_repeated_only_if_nothing_has_followed_it() {
        assert!(matches!(after(b"", &[]).recover(), Some(Portable::New(message)) if message == b"first"));
        assert!(after(b"query", &[]).recover().is_none());
        assert!(after(b"", &[&Frame::Output(b"S".to_vec())]).recover().is_none());
    }

    #[test]
    fn a_checkpoint_is_void_after_later_output_or_without_the_later_input() {
        let (notes, output, consumed) = (Frame::Notes(vec![]), Frame::Output(vec![0]), Frame::Consumed(6));
        let checkpoint = Frame::Checkpoint {
            position: 5,
            output: vec![],
            session: state(),
        };
        let recovers = |first, second| after(b"query", &[&notes, first, second]).recover().is_some();
        assert!(recovers(&output, &checkpoint));
        assert!(!recovers(&checkpoint, &output));
        assert!(!recovers(&checkpoint, &consumed));
        assert!(!recovers(&consumed, &checkpoint));
    }

    #[test]
    fn a_returned_session_keeps_exactly_its_unread_input() {
        let returned = |position| {
            after(b"query", &[&Frame::Notes(vec![]), &Frame::Consumed(6)]).step(
                Frame::Returned {
                    position,
                    state: state(),
                },
                NOW,
            )
        };
        assert!(matches!(returned(7), Ok(Effect::End(Some(Portable::Session { input, .. }))) if input == b"ery"));
        assert!(returned(5).is_err() && returned(11).is_err());
    }
}
