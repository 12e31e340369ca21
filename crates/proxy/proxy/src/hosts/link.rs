//! The frames on a connection between two proxies. docs/internals/formats/session-state.md has the table.
//!
//! Invariant: a frame is acted on whole or not at all.

use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pg_session::fields;
use pg_session::layout::SHARED_STATE_BYTES;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most that is read from a socket at once.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// The endpoint's proxy forwards this much input beyond what the server is known to have read.
pub(crate) const WINDOW_BYTES: usize = 1 << 20;
/// An idle connection keeps no larger buffers.
pub(crate) const IDLE_BUFFER_BYTES: usize = 2 << 10;
/// The version is part of the first frame.
const VERSION: u64 = 1;
/// The kind, a number, and the length of the two fields.
const HEADER_BYTES: usize = 1 + 8 + 4;

/// An authenticated and encrypted connection to the proxy of another host.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// What a connection is for. Unknown fields are ignored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Purpose {
    Heartbeats,
    /// A cancel request that has arrived at the endpoint with this port.
    Cancel {
        port: u16,
        request: Vec<u8>,
    },
    /// A client of the endpoint with this port is to be served by an instance.
    Client {
        port: u16,
        instance: String,
    },
}

/// Both ends of the client's own connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Connection {
    pub(crate) client: SocketAddr,
    pub(crate) endpoint: SocketAddr,
    pub(crate) requires_tls: bool,
    /// Whether the endpoint's proxy understands the checkpoints of MariaDB's sessions.
    #[serde(default)]
    pub(crate) keeps_mysql_sessions: bool,
}

/// Positions count the bytes of all `Input` frames. There is no `Debug`, because frames hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Frame {
    Open(Purpose),
    /// The instance takes the client, or the cancel request was carried out.
    Accepted,
    Heartbeat {
        reaches_writer: bool,
    },
    /// What a proxy notes of a session. It precedes the first frame that has the session.
    Notes(Vec<u8>),
    /// `session` is empty for a client that has not logged in.
    Begin {
        connection: Connection,
        session: Vec<u8>,
    },
    Input(Vec<u8>),
    InputEnd,
    /// Asks for the session at the end of its transaction.
    Recall,
    Output(Vec<u8>),
    /// Output, and the session after it, which has read the input up to `position`.
    Checkpoint {
        position: u64,
        output: Vec<u8>,
        session: Vec<u8>,
    },
    /// The input up to this position will not be returned.
    Consumed(u64),
    /// No server has seen the input from `position` on. `state` is the session; without `Notes` it is the unanswered first message.
    Returned {
        position: u64,
        state: Vec<u8>,
    },
    /// The client is to be disconnected.
    Closed,
}

pub(crate) fn unexpected() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the other proxy has sent an unexpected frame")
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("it has no map")
}

impl Frame {
    fn encode(&self, into: &mut Vec<u8>) {
        let mut put = |kind: u8, number: u64, first: &[u8], second: &[u8]| {
            into.push(kind);
            into.extend_from_slice(&number.to_le_bytes());
            into.extend_from_slice(&((8 + first.len() + second.len()) as u32).to_le_bytes());
            fields::put(into, first);
            fields::put(into, second);
        };
        match self {
            Frame::Open(purpose) => put(0, VERSION, &json(purpose), &[]),
            Frame::Accepted => put(1, 0, &[], &[]),
            Frame::Heartbeat { reaches_writer } => put(2, u64::from(*reaches_writer), &[], &[]),
            Frame::Notes(notes) => put(3, 0, notes, &[]),
            Frame::Begin { connection, session } => put(4, 0, &json(connection), session),
            Frame::Input(bytes) => put(5, 0, bytes, &[]),
            Frame::InputEnd => put(6, 0, &[], &[]),
            Frame::Recall => put(7, 0, &[], &[]),
            Frame::Output(bytes) => put(8, 0, bytes, &[]),
            Frame::Checkpoint {
                position,
                output,
                session,
            } => put(9, *position, output, session),
            Frame::Consumed(position) => put(10, *position, &[], &[]),
            Frame::Returned { position, state } => put(11, *position, state, &[]),
            Frame::Closed => put(12, 0, &[], &[]),
        }
    }

    /// The first frame and its length; `None` if it is not whole yet.
    fn decode(bytes: &[u8]) -> io::Result<Option<(Frame, usize)>> {
        let Some((&[kind, number @ .., a, b, c, d], rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let (number, length) = (u64::from_le_bytes(number), u32::from_le_bytes([a, b, c, d]) as usize);
        if SHARED_STATE_BYTES < length {
            return Err(unexpected());
        }
        let Some(mut body) = rest.get(..length) else {
            return Ok(None);
        };
        let [first, second] = fields::take(&mut body).ok_or_else(unexpected)?.map(<[u8]>::to_vec);
        let frame = match kind {
            0 if number == VERSION => Frame::Open(serde_json::from_slice(&first)?),
            0 => {
                let text = format!("the other proxy speaks version {number}, and this one version {VERSION}");
                return Err(io::Error::new(ErrorKind::Unsupported, text));
            }
            1 => Frame::Accepted,
            2 => Frame::Heartbeat {
                reaches_writer: number != 0,
            },
            3 => Frame::Notes(first),
            4 => Frame::Begin {
                connection: serde_json::from_slice(&first)?,
                session: second,
            },
            5 => Frame::Input(first),
            6 => Frame::InputEnd,
            7 => Frame::Recall,
            8 => Frame::Output(first),
            9 => Frame::Checkpoint {
                position: number,
                output: first,
                session: second,
            },
            10 => Frame::Consumed(number),
            11 => Frame::Returned {
                position: number,
                state: first,
            },
            12 => Frame::Closed,
            _ => return Err(unexpected()),
        };
        Ok(Some((frame, HEADER_BYTES + length)))
    }
}

/// One end of a connection. All of its futures are cancel-safe, and all of them send what was queued.
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    received: Vec<u8>,
    queued: Vec<u8>,
    /// The part of `queued` that the stream has taken.
    written: usize,
}

impl Link {
    pub(crate) fn new(stream: Box<dyn Stream>) -> Link {
        Link {
            stream,
            received: Vec::new(),
            queued: Vec::new(),
            written: 0,
        }
    }

    /// The caller bounds the queue with [`Link::is_flushed`].
    pub(crate) fn queue(&mut self, frame: &Frame) {
        frame.encode(&mut self.queued);
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.queued.is_empty()
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        std::future::poll_fn(|context| self.poll_flush(context)).await
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.advance(true).await? {
                return Ok(frame);
            }
        }
    }

    /// Returns the next frame if one is wanted, or `None` when the queue has become empty.
    pub(crate) async fn advance(&mut self, wants_frame: bool) -> io::Result<Option<Frame>> {
        std::future::poll_fn(|context| {
            if !self.is_flushed() && self.poll_flush(context)?.is_ready() {
                Poll::Ready(Ok(None))
            } else if wants_frame {
                self.poll_frame(context).map_ok(Some)
            } else {
                Poll::Pending
            }
        })
        .await
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.queued.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.queued[self.written..]))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.written = 0;
        self.queued.clear();
        self.queued.shrink_to(IDLE_BUFFER_BYTES);
        Poll::Ready(Ok(()))
    }

    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Frame>> {
        loop {
            if let Some((frame, length)) = Frame::decode(&self.received)? {
                self.received.drain(..length);
                self.received.shrink_to(IDLE_BUFFER_BYTES);
                return Poll::Ready(Ok(frame));
            }
            if ready!(poll_append(&mut self.stream, context, &mut self.received))? == 0 {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}

/// Reads once, and needs no buffer while it waits. The result is empty at the end. Cancel-safe.
pub(crate) async fn read_chunk(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    std::future::poll_fn(|context| poll_append(from, context, &mut chunk)).await?;
    Ok(chunk)
}

fn poll_append(
    from: &mut (impl AsyncRead + Unpin),
    context: &mut Context<'_>,
    to: &mut Vec<u8>,
) -> Poll<io::Result<usize>> {
    let mut room = [const { MaybeUninit::uninit() }; CHUNK_BYTES];
    let mut buffer = ReadBuf::uninit(&mut room);
    ready!(Pin::new(from).poll_read(context, &mut buffer))?;
    to.extend_from_slice(buffer.filled());
    Poll::Ready(Ok(buffer.filled().len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_and_its_output_arrive_together_or_not_at_all() {
        let frame = Frame::Checkpoint {
            position: 7,
            output: b"answer".to_vec(),
            session: b"state".to_vec(),
        };
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        assert!((0..bytes.len()).all(|cut| matches!(Frame::decode(&bytes[..cut]), Ok(None))));
        assert!(Frame::decode(&bytes).unwrap() == Some((frame, bytes.len())));
    }

    #[test]
    fn another_version_and_an_oversized_frame_are_refused() {
        let mut bytes = Vec::new();
        Frame::Open(Purpose::Heartbeats).encode(&mut bytes);
        bytes[1] += 1;
        assert!(Frame::decode(&bytes).is_err_and(|error| error.kind() == ErrorKind::Unsupported));
        assert!(Frame::decode(&[0xff; HEADER_BYTES]).is_err());
    }
}
