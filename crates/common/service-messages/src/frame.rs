//! How messages follow each other on a connection.
//!
//! | Bytes | Content |
//! |---|---|
//! | 1 | The [`Kind`] |
//! | 4 | The length of the body, little-endian, at most [`FRAME_BYTES_MAX`] |
//! | length | The body |

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::config::FRAME_BYTES_MAX;
use crate::failure::{Class, Failure};

/// The size of a frame's header.
pub const HEADER_BYTES: usize = 5;

/// What a frame's body is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// What the receiver expects next: a message in JSON, a row's result or a piece of a stream.
    Data = 0,
    /// A [`Failure`] in JSON, in place of what the receiver expects.
    Failure = 1,
}

/// Appends a frame to a buffer.
pub fn append(buffer: &mut Vec<u8>, kind: Kind, body: &[u8]) -> Result<(), Failure> {
    let length = checked_length(body.len())? as u32;
    buffer.push(kind as u8);
    buffer.extend_from_slice(&length.to_le_bytes());
    buffer.extend_from_slice(body);
    Ok(())
}

/// Returns the kind and the length of the body.
pub fn decode_header([kind, length @ ..]: [u8; HEADER_BYTES]) -> Result<(Kind, usize), Failure> {
    let kind = match kind {
        0 => Kind::Data,
        1 => Kind::Failure,
        _ => return Err(malformed()),
    };
    Ok((kind, checked_length(u32::from_le_bytes(length) as usize)?))
}

/// The body that carries a message.
pub fn encode(message: &impl Serialize) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec(message).map_err(|_| malformed())
}

/// The message in a body. The error does not quote it.
pub fn decode<Message: DeserializeOwned>(body: &[u8]) -> Result<Message, Failure> {
    serde_json::from_slice(body).map_err(|_| malformed())
}

/// The error for bytes that do not follow this format.
pub fn malformed() -> Failure {
    let message = "a message between the server and the model gateway is malformed";
    Failure::new(Class::InvalidResponse, message)
}

fn checked_length(length: usize) -> Result<usize, Failure> {
    if length <= FRAME_BYTES_MAX {
        return Ok(length);
    }
    let message = format!("a message of {length} bytes exceeds the model gateway's limit of {FRAME_BYTES_MAX}");
    Err(Failure::new(Class::TooLarge, message).hint("Pass smaller values."))
}
