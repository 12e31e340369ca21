//! The sender's side, as far as a walreceiver needs it that stays on one timeline and has no slot.

use bytes::{Buf, BytesMut};
use units::Lsn;

use crate::request::{EPOCH_DIFFERENCE_US, message};

/// The longest message of a walreceiver's (`MAX_STARTUP_PACKET_LENGTH`).
const REQUEST_BYTES_MAX: usize = 10_000;
/// The type `text`.
const TEXT: u32 = 25;

/// What a walreceiver said.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Heard {
    /// Something that these bytes answer.
    Question(Vec<u8>),
    /// It wants log: these bytes go first.
    Start(Vec<u8>),
    /// How far its server is.
    Report {
        /// The log is in its files up to here,
        flushed: Lsn,
        /// and replayed up to here.
        replayed: Lsn,
        /// It tells of no new log: it answers a question, or the server has replayed a commit that waits for that.
        is_about_replay: bool,
    },
    /// As in [`request::feedback`](crate::request::feedback).
    Feedback(Option<u64>),
}

/// A message that ends the conversation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SenderError {
    /// It ends.
    #[error("the walreceiver ends the stream")]
    Ended,
    /// It is no walreceiver's, or asks for more than there is.
    #[error("the walreceiver's message cannot be understood")]
    Unknown,
}

/// One conversation.
#[derive(Debug)]
pub struct Sender {
    system_identifier: u64,
    timeline: u32,
    is_greeted: bool,
    /// Written and flushed, by the last report.
    stored: (Lsn, Lsn),
}

impl Sender {
    /// For the log of this cluster.
    pub fn new(system_identifier: u64, timeline: u32) -> Sender {
        Sender {
            system_identifier,
            timeline,
            is_greeted: false,
            stored: (Lsn::ZERO, Lsn::ZERO),
        }
    }

    /// Takes the next message out of `received`, if all of it is there.
    pub fn hear(&mut self, received: &mut BytesMut) -> Result<Option<Heard>, SenderError> {
        // The first message has no byte for its kind.
        let kind_bytes = usize::from(self.is_greeted);
        let Some(length) = received.get(kind_bytes..).and_then(<[u8]>::first_chunk) else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if !(4..=REQUEST_BYTES_MAX).contains(&length) {
            return Err(SenderError::Unknown);
        }
        if received.len() < kind_bytes + length {
            return Ok(None);
        }
        let whole = received.split_to(kind_bytes + length);
        if !std::mem::replace(&mut self.is_greeted, true) {
            let welcome = [
                message(b'R', &[0; 4]),
                // A walreceiver of any version accepts this. Only logical replication depends on it.
                message(b'S', b"server_version\x0015.0\0"),
                message(b'Z', b"I"),
            ];
            return Ok(Some(Heard::Question(welcome.concat())));
        }
        Ok(Some(match (whole[0], &whole[5..]) {
            (b'Q', b"IDENTIFY_SYSTEM\0") => Heard::Question(self.identity()),
            (b'Q', query) if query.starts_with(b"START_REPLICATION ") => Heard::Start(message(b'W', &[0; 3])),
            (b'd', [b'r', report @ ..]) if 24 <= report.len() => {
                let [written, flushed, replayed] = [0, 8, 16].map(|at| Lsn::from_raw((&report[at..]).get_u64()));
                let is_about_replay = std::mem::replace(&mut self.stored, (written, flushed)) == self.stored;
                Heard::Report {
                    flushed,
                    replayed,
                    is_about_replay,
                }
            }
            (b'd', [b'h', feedback @ ..]) if 16 <= feedback.len() => {
                let oldest = (&feedback[8..]).get_u64().rotate_left(32);
                Heard::Feedback((oldest as u32 != 0).then_some(oldest))
            }
            (b'X' | b'c', _) => return Err(SenderError::Ended),
            _ => return Err(SenderError::Unknown),
        }))
    }

    /// A walreceiver looks at the first two columns only.
    fn identity(&self) -> Vec<u8> {
        let columns = [
            ("systemid", self.system_identifier.to_string()),
            ("timeline", self.timeline.to_string()),
            ("xlogpos", Lsn::ZERO.to_string()),
            ("dbname", String::new()),
        ];
        let mut description = (columns.len() as u16).to_be_bytes().to_vec();
        let mut row = description.clone();
        for (name, value) in columns {
            // Of no table; of any length, without a modifier; as text.
            description.extend([name.as_bytes(), &[0; 7], &TEXT.to_be_bytes(), &[0xFF; 6], &[0; 2]].concat());
            row.extend([&(value.len() as u32).to_be_bytes(), value.as_bytes()].concat());
        }
        [
            message(b'T', &description),
            message(b'D', &row),
            message(b'C', b"IDENTIFY_SYSTEM\0"),
            message(b'Z', b"I"),
        ]
        .concat()
    }
}

/// Log that begins at `start`. `now_us`: microseconds since 1970.
pub fn wal(start: Lsn, bytes: &[u8], now_us: i64) -> Vec<u8> {
    let [start, end] = [start, start.advanced_by(bytes.len() as u64)].map(|lsn| lsn.raw().to_be_bytes());
    message(
        b'd',
        &[
            &b"w"[..],
            &start,
            &end,
            &(now_us - EPOCH_DIFFERENCE_US).to_be_bytes(),
            bytes,
        ]
        .concat(),
    )
}

/// Asks for a [`Heard::Report`]. The log was sent up to `end`.
pub fn keepalive(end: Lsn, now_us: i64) -> Vec<u8> {
    message(
        b'd',
        &[
            &b"k"[..],
            &end.raw().to_be_bytes(),
            &(now_us - EPOCH_DIFFERENCE_US).to_be_bytes(),
            &[1],
        ]
        .concat(),
    )
}
