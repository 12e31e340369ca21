//! How messages follow each other on a connection.
//!
//! A frame is a head with its own checksum, and an attachment: the bytes of a batch, or of blocks of layers, which carry
//! theirs, or pages. So one encoded batch is shared by six sends, its checksum is computed once, and what comes from a layer is
//! sent as it was read. The layout is in `docs/internals/formats/wire.md`.

use bytes::{Buf, Bytes, BytesMut};

use crate::codec::{CodecError, Reader, Writer};
use crate::element::Element;
use crate::message::{Hello, HelloAnswer, HelloProof, Request, Response};

/// Version of the protocol between instances, nodes and peers.
pub const PROTOCOL_VERSION: u32 = 11;
/// The version for the nodes of another region, which may be upgraded later. It lacks page lists and compressed batches.
pub const REGION_PROTOCOL_VERSION: u32 = 10;
/// The versions that a node accepts in a greeting. For a rolling upgrade, one release adds a version here, and only the next one
/// raises [`PROTOCOL_VERSION`], which callers speak.
pub const PROTOCOL_VERSIONS_ACCEPTED: std::ops::RangeInclusive<u32> = REGION_PROTOCOL_VERSION..=PROTOCOL_VERSION;
/// The longest frame that is taken, in bytes.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// The longest batch that is sent: it fits a frame, also as the only one in a peer's answer.
pub const BATCH_BYTES_MAX: usize = FRAME_BYTES_MAX - (64 << 10);
/// The longest frame from a caller that has not proved yet to belong to the cluster.
pub const HELLO_BYTES_MAX: usize = 512;
const HEADER_BYTES: usize = 12;

/// One frame's parts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    head: Bytes,
    attachment: Bytes,
}

/// Takes the first whole frame off `buffer`; `None`: more bytes are needed. A frame longer than `bytes_max` is an error
/// as soon as its length is read.
pub fn take_frame(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, CodecError> {
    let Some(header) = buffer.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    let number = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
    let (total, head_bytes, found) = (number(0) as usize, number(4) as usize, number(8));
    if bytes_max < total || total < head_bytes {
        return Err(CodecError::Malformed("frame length"));
    }
    if buffer.len() < HEADER_BYTES + total {
        make_room(buffer, HEADER_BYTES + total);
        return Ok(None);
    }
    buffer.advance(HEADER_BYTES);
    let mut head = buffer.split_to(total).freeze();
    let attachment = head.split_off(head_bytes);
    let computed = crc32c::crc32c(&head);
    if found != computed {
        return Err(CodecError::Checksum { found, computed });
    }
    Ok(Some(Frame { head, attachment }))
}

/// A connection makes its buffer larger once it has less room than that.
pub const READ_BYTES_MIN: usize = 8 << 10;

/// Room for a frame of which the first bytes are there. A large one gets memory of its own that it fills: what is made of a frame
/// keeps that memory, and a buffer that grows as it likes takes up to twice as much.
fn make_room(buffer: &mut BytesMut, bytes: usize) {
    const LARGE: usize = 64 << 10;
    if bytes < LARGE {
        buffer.reserve(bytes - buffer.len());
    } else if buffer.capacity() < bytes {
        let mut whole = BytesMut::with_capacity(bytes + READ_BYTES_MIN);
        whole.extend_from_slice(buffer);
        *buffer = whole;
    }
}

/// A message as a frame in two parts, to be sent one after the other. Greetings have no number.
fn encode(number: Option<u64>, message: &impl Element) -> [Bytes; 2] {
    let mut head = Writer::with_capacity(64);
    number.into_iter().for_each(|number| head.varint(number));
    message.write(&mut head);
    let attachment = head.attachment.take().unwrap_or_default();
    let head = head.written();
    let mut out = Writer::with_capacity(HEADER_BYTES + head.len());
    out.raw(&((head.len() + attachment.len()) as u32).to_le_bytes());
    out.raw(&(head.len() as u32).to_le_bytes());
    out.raw(&crc32c::crc32c(head).to_le_bytes());
    out.raw(head);
    [out.finish(), attachment]
}

/// What `read` makes of a frame, of which nothing may be left.
fn decode<T>(frame: Frame, read: impl FnOnce(&mut Reader) -> Result<T, CodecError>) -> Result<T, CodecError> {
    let mut input = Reader::new(frame.head);
    input.attachment = Some(frame.attachment);
    let message = read(&mut input)?;
    input.finish().map(|()| message)
}

/// The number of a call, after so many others on its connection: its caller waits for an answer of its own. It is odd.
pub fn call_number(calls: u64) -> u64 {
    2 * calls + 1
}

/// The number of a posted request: its sender tells answers apart by this tag and by what they say. It is even.
pub fn posted_number(tag: u64) -> u64 {
    2 * tag
}

/// The tag in the number of a posted request; `None` for a call.
pub fn posted_tag(number: u64) -> Option<u64> {
    number.is_multiple_of(2).then_some(number / 2)
}

/// A request as a frame. `number` comes back with the answer.
pub fn encode_request(number: u64, request: &Request) -> [Bytes; 2] {
    encode(Some(number), request)
}

/// The request in a frame, with its number.
pub fn decode_request(frame: Frame) -> Result<(u64, Request), CodecError> {
    decode(frame, |input| {
        Ok((input.varint("number")?, Request::read(input, "request")?))
    })
}

/// An answer as a frame.
pub fn encode_response(number: u64, response: &Response) -> [Bytes; 2] {
    encode(Some(number), response)
}

/// The answer in a frame, with the number of its request.
pub fn decode_response(frame: Frame) -> Result<(u64, Response), CodecError> {
    decode(frame, |input| {
        Ok((input.varint("number")?, Response::read(input, "response")?))
    })
}

/// A [`Hello`], a [`HelloAnswer`] or a [`HelloProof`] as a frame.
pub fn encode_greeting(greeting: &impl Element) -> [Bytes; 2] {
    encode(None, greeting)
}

/// The first message in a frame. Of a caller that speaks another version, only the version is read.
pub fn decode_hello(frame: Frame) -> Result<Hello, CodecError> {
    match Reader::new(frame.head.clone()).u32("protocol version")? {
        version if PROTOCOL_VERSIONS_ACCEPTED.contains(&version) => {
            decode(frame, |input| Hello::read(input, "greeting"))
        }
        version => Ok(Hello {
            version,
            nonce: [0; 32],
            name: String::new(),
        }),
    }
}

/// A node's answer to what a caller says of itself in a frame.
pub fn decode_hello_answer(frame: Frame) -> Result<HelloAnswer, CodecError> {
    decode(frame, |input| HelloAnswer::read(input, "answer"))
}

/// The caller's proof in a frame.
pub fn decode_hello_proof(frame: Frame) -> Result<HelloProof, CodecError> {
    decode(frame, |input| HelloProof::read(input, "proof"))
}

/// A message of the [feed](crate::feed) or of a [stream](crate::stream). None has an attachment.
pub fn encode_fed(message: &impl Element) -> Bytes {
    let [head, _] = encode(None, message);
    head
}

/// The inverse of [`encode_fed`].
pub fn decode_fed<T: Element>(frame: Frame) -> Result<T, CodecError> {
    decode(frame, |input| T::read(input, "message of the feed"))
}
