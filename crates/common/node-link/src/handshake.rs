//! The first words on a connection, and the frames that follow.
//!
//! A caller cannot know who has the port of a storage node that is down, and a node not who calls. So neither says the
//! cluster's secret: the node proves first that it knows it, then the caller does, each with a proof (`proof`) that
//! is good for this connection only. Between hosts, TLS has authenticated both sides, and the greeting has no proofs.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire_format::frame::{
    self, FRAME_BYTES_MAX, Frame, HELLO_BYTES_MAX, PROTOCOL_VERSION, PROTOCOL_VERSIONS_ACCEPTED, READ_BYTES_MIN,
    decode_hello, decode_hello_answer, decode_hello_proof, decode_response, encode_greeting, encode_request,
    take_frame,
};
use wire_format::message::{Hello, HelloAnswer, HelloProof};
use wire_format::{CodecError, Request, Response};

use crate::credentials::Credentials;
use crate::keepalive::take_pings;
use crate::proof::{End, Meeting, Side};
use crate::stream::Duplex;

/// A piece of memory that is read into while a frame is on its way.
const READ_BYTES: usize = 64 << 10;
/// The same between frames: there are many connections, and most are silent.
const READ_BYTES_IDLE: usize = 16 << 10;

fn invalid(error: CodecError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// What an operator does about processes of different builds.
const ONE_BUILD: &str =
    "`borealis down` ends all processes of the cluster, and `borealis up` starts them with one build";

fn refused(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason.into())
}

fn out_of_turn() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the greeting has another order")
}

/// Greets the node at the other end, which has to prove first that it knows the cluster's secret, and waits for its welcome.
/// Returns the node's name. Who proves nothing, or refuses, is [`io::ErrorKind::PermissionDenied`] with the reason.
pub async fn greet(stream: &mut TcpStream, ours: &Credentials) -> io::Result<String> {
    let nonce = nonce()?;
    let hello = Hello {
        version: PROTOCOL_VERSION,
        nonce,
        name: ours.name.clone(),
    };
    say(stream, encode_greeting(&hello)).await?;
    let (name, node_nonce, proof) = match answer(stream).await? {
        HelloAnswer::Proof { nonce, name, proof } => (name, nonce, proof),
        HelloAnswer::Refused { reason } if reason.ends_with(ONE_BUILD) => return Err(refused(reason)),
        HelloAnswer::Refused { reason } => return Err(refused(format!("{reason}: {ONE_BUILD}"))),
        HelloAnswer::Welcome => return Err(out_of_turn()),
    };
    let meeting = Meeting {
        version: hello.version,
        cluster: ours.cluster,
        caller: End {
            name: &ours.name,
            nonce,
            address: stream.local_addr()?,
        },
        node: End {
            name: &name,
            nonce: node_nonce,
            address: stream.peer_addr()?,
        },
    };
    if !meeting.is_proved(&ours.secret, Side::Node, &proof) {
        return Err(refused(
            "whoever listens there does not know this cluster's secret: another program has the port, or a node of another cluster",
        ));
    }
    let proof = meeting.proof(&ours.secret, Side::Caller);
    say(stream, encode_greeting(&HelloProof { proof })).await?;
    hear_welcome(stream).await.map(|()| name)
}

/// Greets a node of another host, and waits for its welcome.
pub(crate) async fn greet_remote(stream: &mut host_link::Stream, name: &str, version: u32) -> io::Result<()> {
    let hello = Hello {
        version,
        nonce: [0; 32],
        name: name.to_owned(),
    };
    say(stream, encode_greeting(&hello)).await?;
    hear_welcome(stream).await
}

async fn hear_welcome(stream: &mut dyn Duplex) -> io::Result<()> {
    match answer(stream).await? {
        HelloAnswer::Welcome => Ok(()),
        HelloAnswer::Refused { reason } => Err(refused(reason)),
        HelloAnswer::Proof { .. } => Err(out_of_turn()),
    }
}

/// The node's side: reads the caller's greeting, proves that the node belongs to the cluster, and lets the caller prove the
/// same. Returns the caller's name; the caller then waits for [`admit`] or [`refuse`].
pub async fn meet(stream: &mut TcpStream, ours: &Credentials) -> io::Result<String> {
    let hello = hear_hello(stream).await?;
    let nonce = nonce()?;
    let meeting = Meeting {
        version: hello.version,
        cluster: ours.cluster,
        caller: End {
            name: &hello.name,
            nonce: hello.nonce,
            address: stream.peer_addr()?,
        },
        node: End {
            name: &ours.name,
            nonce,
            address: stream.local_addr()?,
        },
    };
    let proved = HelloAnswer::Proof {
        nonce,
        name: ours.name.clone(),
        proof: meeting.proof(&ours.secret, Side::Node),
    };
    say(stream, encode_greeting(&proved)).await?;
    let HelloProof { proof } = decode_hello_proof(hear(stream).await?).map_err(invalid)?;
    if !meeting.is_proved(&ours.secret, Side::Caller, &proof) {
        return Err(refuse(stream, "it does not know this cluster's secret".to_owned()).await);
    }
    Ok(hello.name)
}

/// As [`meet`], for a caller on another host.
pub async fn meet_remote(stream: &mut host_link::Stream) -> io::Result<String> {
    Ok(hear_hello(stream).await?.name)
}

async fn hear_hello(stream: &mut dyn Duplex) -> io::Result<Hello> {
    let hello = decode_hello(hear(stream).await?).map_err(invalid)?;
    if !PROTOCOL_VERSIONS_ACCEPTED.contains(&hello.version) {
        let reason = format!(
            "it speaks version {} of the storage protocol, this node version {PROTOCOL_VERSION}: {ONE_BUILD}",
            hello.version
        );
        return Err(refuse(stream, reason).await);
    }
    Ok(hello)
}

/// Lets a caller in that has proved who it is.
pub async fn admit(stream: &mut dyn Duplex) -> io::Result<()> {
    say(stream, encode_greeting(&HelloAnswer::Welcome)).await
}

/// Tells a caller why it is not let in. Gives the error that the connection ends with.
pub async fn refuse(stream: &mut dyn Duplex, reason: String) -> io::Error {
    let answer = HelloAnswer::Refused { reason: reason.clone() };
    match say(stream, encode_greeting(&answer)).await {
        Ok(()) => refused(reason),
        Err(error) => error,
    }
}

fn nonce() -> io::Result<[u8; 32]> {
    let mut nonce = [0; 32];
    getrandom::fill(&mut nonce).map_err(io::Error::other)?;
    Ok(nonce)
}

async fn say(stream: &mut dyn Duplex, frame: [Bytes; 2]) -> io::Result<()> {
    stream.write_all(&frame.concat()).await?;
    stream.flush().await
}

/// The next frame of the greeting. The other side may be a stranger: it is short, and nothing follows it unasked.
async fn hear(stream: &mut dyn Duplex) -> io::Result<Frame> {
    let mut buffer = BytesMut::with_capacity(HELLO_BYTES_MAX);
    loop {
        if let Some(frame) = take_frame(&mut buffer, HELLO_BYTES_MAX).map_err(invalid)? {
            return if buffer.is_empty() {
                Ok(frame)
            } else {
                Err(out_of_turn())
            };
        }
        if stream.read_buf(&mut buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// What the node answers, fit for a log even if it is a stranger.
async fn answer(stream: &mut dyn Duplex) -> io::Result<HelloAnswer> {
    Ok(match decode_hello_answer(hear(stream).await?).map_err(invalid)? {
        HelloAnswer::Refused { reason } => HelloAnswer::Refused {
            reason: reason.replace(char::is_control, " "),
        },
        answer => answer,
    })
}

/// Reads what has come into `buffer`; an end of the stream is an error.
///
/// Frames are slices of the buffer and keep its memory, so a new piece is only begun when the old one is nearly full.
pub async fn read_more(stream: &mut (impl AsyncRead + Unpin + ?Sized), buffer: &mut BytesMut) -> io::Result<()> {
    if buffer.capacity() - buffer.len() < READ_BYTES_MIN {
        buffer.reserve(if buffer.is_empty() { READ_BYTES_IDLE } else { READ_BYTES });
    }
    match stream.read_buf(buffer).await? {
        0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
        _ => Ok(()),
    }
}

/// The next answer in `buffer`, with the number of its request.
pub fn take_response(buffer: &mut BytesMut) -> io::Result<Option<(u64, Response)>> {
    take_pings(buffer);
    match take_frame(buffer, FRAME_BYTES_MAX).map_err(invalid)? {
        Some(frame) => decode_response(frame).map(Some).map_err(invalid),
        None => Ok(None),
    }
}

/// The next request in `buffer`, with its number. The node calls [`take_pings`] first, and answers them.
pub fn take_request(buffer: &mut BytesMut) -> io::Result<Option<(u64, Request)>> {
    match take_frame(buffer, FRAME_BYTES_MAX).map_err(invalid)? {
        Some(frame) => frame::decode_request(frame).map(Some).map_err(invalid),
        None => Ok(None),
    }
}

/// A request's bytes.
pub fn request_frame(number: u64, request: &Request) -> [Bytes; 2] {
    encode_request(number, request)
}

#[cfg(test)]
mod tests;
