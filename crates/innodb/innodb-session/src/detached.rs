//! A session as the proxy has it between two servers, and as a checkpoint on another host. Nothing in the file is trusted.

use std::io;

use session_codec::fields;
use session_codec::fixed::Fixed;
use session_codec::record::{Cipher, Secrets};

use crate::config::ATTEMPTS_MAX;
use crate::head::{Head, Outcome, Phase, PinReason, ReadAt, Transaction, invalid, read_generation};
use crate::layout::{INPUT, OUTPUT, SECRETS, SLOT_BYTES, VERSION, journal_at, slot_at};
use crate::packet::{self, CLOSED, IN_DOUBT, IN_DOUBT_TEXT};
use crate::profile::Profile;
use crate::wire::seal;

/// What becomes of a session without a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The next server restores it.
    Continues,
    /// Its client is closed for this reason.
    Closed(PinReason),
    /// It has ended, or had not begun.
    Over,
}

/// What `borealis clients` shows of a session.
#[derive(Default)]
pub struct Description {
    /// The name with which it has logged in.
    pub user: String,
    /// Its current database.
    pub database: String,
    /// The connection attribute `program_name`.
    pub program: String,
    /// Why it was not restored, if that has failed.
    pub failure: String,
}

/// See the module. There is no `Debug`, because it holds secrets.
#[derive(Clone, Default)]
pub struct DetachedSession {
    head: Head,
    secrets: Vec<u8>,
    journal: Vec<u8>,
    /// What was taken from the socket, and has not begun.
    input: Vec<u8>,
    /// What the client still has to get.
    output: Vec<u8>,
}

fn read_bytes(read: ReadAt<'_>, at: usize, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    read(at, &mut bytes).map(|()| bytes)
}

impl DetachedSession {
    /// The state of a client that has not logged in, and is to get this ID.
    pub fn new(connection_id: u32) -> DetachedSession {
        DetachedSession {
            head: Head {
                connection_id,
                ..Head::default()
            },
            ..DetachedSession::default()
        }
    }

    /// Reads a file. The result is consistent once the server has closed the client, or has exited.
    pub fn pack(read: ReadAt<'_>) -> io::Result<DetachedSession> {
        let head = Head::read(read)?;
        let part = |at: usize, first: u64, start: u64, end: u64| {
            read_bytes(read, at + (start - first) as usize, (end - start) as usize)
        };
        Ok(DetachedSession {
            head,
            secrets: read_bytes(read, SECRETS.start, SECRETS.len())?,
            journal: read_bytes(read, journal_at(head.journal_edition), head.journal_bytes)?,
            input: part(INPUT.start, head.input_start, head.consumed.position, head.received)?,
            output: part(OUTPUT.start, head.output_start, head.sent, head.output_end)?,
        })
    }

    /// Writes the session into a new file.
    pub fn unpack(&self, write: &mut dyn FnMut(usize, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let ([input_start, output_start], mut slot) = (self.positions(), [0; SLOT_BYTES]);
        let head = Head {
            input_start,
            received: input_start + self.input.len() as u64,
            output_start,
            output_end: output_start + self.output.len() as u64,
            ..self.head
        };
        head.is_valid()
            .then(|| head.write_slot(&mut slot))
            .ok_or_else(invalid)?;
        write(slot_at(0), &slot)?;
        write(SECRETS.start, &self.secrets)?;
        write(journal_at(head.journal_edition), &self.journal)?;
        write(INPUT.start, &self.input)?;
        write(OUTPUT.start, &self.output)
    }

    /// The head as the last server has published it.
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// The positions at which the session's input and its output continue.
    pub fn positions(&self) -> [u64; 2] {
        [self.head.consumed.position, self.head.sent]
    }

    /// Decides whether the session can continue.
    pub fn fate(&self) -> Fate {
        match (self.head.phase, self.head.pin) {
            (Phase::Login | Phase::Over, _) | (Phase::Uncovered, None) => Fate::Over,
            (_, Some(reason)) => Fate::Closed(reason),
            (phase, _) if phase == Phase::Running(Outcome::Partial) || self.head.error_sequence.is_none() => {
                Fate::Closed(PinReason::Interrupted)
            }
            _ if ATTEMPTS_MAX <= self.head.attempts_count => Fate::Closed(PinReason::NotRestored),
            _ => Fate::Continues,
        }
    }

    /// Whether the client is known to wait for an answer.
    pub fn is_waiting(&self) -> bool {
        self.head.phase != Phase::Idle || !self.input.is_empty() || !self.output.is_empty()
    }

    /// Empty if the journal is damaged.
    pub fn description(&self) -> Description {
        let Profile {
            login,
            environment,
            failure,
            ..
        } = Profile::decode(&self.journal).unwrap_or_default();
        let names: [&[u8]; 3] = [&login.user, &environment.database, login.program().unwrap_or_default()];
        let [user, database, program] = names.map(|name| String::from_utf8_lossy(name).into_owned());
        Description {
            user,
            database,
            program,
            failure,
        }
    }

    /// The last bytes for a client that is closed. An idle client reads the error as the answer to its next request.
    pub fn farewell<C: Cipher>(mut self, reason: &str) -> io::Result<Vec<u8>> {
        let head = &mut self.head;
        let Some(sequence) = head.error_sequence.filter(|_| head.is_followed()) else {
            return Ok(self.output);
        };
        let may_have_committed = matches!(head.phase, Phase::Running(Outcome::Unknown | Outcome::Partial))
            || head.consumed.position < head.doubt_end;
        let error = match head.transaction {
            _ if may_have_committed => packet::error(sequence, IN_DOUBT, &format!("{reason}; {IN_DOUBT_TEXT}")),
            // A prepared XA transaction outlives its server.
            Transaction::Open | Transaction::Lost if head.pin != Some(PinReason::Xa) => {
                packet::error(sequence, CLOSED, &format!("{reason}; its transaction was rolled back"))
            }
            _ => packet::error(sequence, CLOSED, reason),
        };
        match Secrets::<C>::read(&self.secrets) {
            Some(secrets) => seal(&mut secrets.server_key(), head, &error, &mut self.output)?,
            None => self.output.extend(error),
        }
        Ok(self.output)
    }

    /// Removes the input, which the caller delivers through the session's next socket.
    pub fn take_input(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.input)
    }

    /// Adds input that no server has seen.
    pub fn push_input(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Adds input that a lost host may have executed.
    pub fn push_doubtful_input(&mut self, bytes: &[u8]) {
        self.push_input(bytes);
        self.head.doubt_end = self
            .head
            .doubt_end
            .max(self.head.consumed.position + self.input.len() as u64);
    }

    /// The bytes for [`DetachedSession::apply`].
    pub fn encode(&self) -> Vec<u8> {
        let mut head = [0; Head::BYTES];
        self.head.put(&mut head);
        fields::join(&[
            &[VERSION],
            &head,
            &self.secrets,
            &self.journal,
            &self.input,
            &self.output,
        ])
    }

    /// The session in these bytes.
    pub fn decode(bytes: &[u8]) -> io::Result<DetachedSession> {
        let mut session = DetachedSession::default();
        session.apply(bytes).map(|()| session)
    }

    /// Advances to a later state, which may leave out the secrets and the beginning of the journal.
    pub fn apply(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let Some([[VERSION], head, secrets, journal, input, output]) = fields::take(&mut bytes) else {
            return Err(invalid());
        };
        let head = Head::get(head).filter(Head::is_valid).ok_or_else(invalid)?;
        let kept = head.journal_bytes.checked_sub(journal.len());
        let kept = kept.filter(|kept| *kept <= self.journal.len() && secrets.len() <= SECRETS.len());
        self.journal.truncate(kept.ok_or_else(invalid)?);
        self.journal.extend_from_slice(journal);
        if !secrets.is_empty() {
            self.secrets = secrets.to_vec();
        }
        (self.head, self.input, self.output) = (head, input.to_vec(), output.to_vec());
        Ok(())
    }
}

/// The result of a look at the file of a running server.
pub enum Checkpoint {
    /// The bytes for [`DetachedSession::apply`], and the position of the first request that they do not cover.
    Taken(Vec<u8>, u64),
    /// More output will follow.
    Busy,
    /// The server has published another head meanwhile.
    Changing,
}

/// Takes the checkpoints of one file.
#[derive(Default)]
pub struct Checkpoints {
    previous: Option<Head>,
}

impl Checkpoints {
    /// Copies the session if it is idle, and its output ends at `output_position`.
    pub fn take(&mut self, read: ReadAt<'_>, output_position: u64) -> io::Result<Checkpoint> {
        let generation = read_generation(read)?;
        let copied = Head::read_slot(read, generation).and_then(|head| {
            (head.phase == Phase::Idle && head.output_end == output_position)
                .then(|| self.copy(read, head))
                .transpose()
        });
        if read_generation(read)? != generation {
            return Ok(Checkpoint::Changing);
        }
        let Some(session) = copied? else {
            return Ok(Checkpoint::Busy);
        };
        self.previous = Some(session.head);
        Ok(Checkpoint::Taken(session.encode(), session.head.consumed.position))
    }

    fn copy(&self, read: ReadAt<'_>, head: Head) -> io::Result<DetachedSession> {
        let same_journal = self
            .previous
            .filter(|previous| previous.journal_edition == head.journal_edition);
        let known = same_journal.map_or(0, |previous| previous.journal_bytes.min(head.journal_bytes));
        Ok(DetachedSession {
            head: Head {
                sent: head.output_end,
                ..head
            },
            secrets: read_bytes(read, SECRETS.start, self.previous.map_or(SECRETS.len(), |_| 0))?,
            journal: read_bytes(
                read,
                journal_at(head.journal_edition) + known,
                head.journal_bytes - known,
            )?,
            ..DetachedSession::default()
        })
    }
}
