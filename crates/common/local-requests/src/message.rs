//! The encoding of a message, and its assembly from the parts in which it arrives.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// What a receiver allows one message.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A longer message fails with [`ErrorKind::FileTooLarge`].
    pub bytes_max: u64,
    /// A message that is not complete after this time fails with [`ErrorKind::TimedOut`].
    pub timeout: Duration,
}

impl Limits {
    /// The size includes the end of the line.
    pub const fn new(bytes_max: u64, timeout: Duration) -> Limits {
        Limits { bytes_max, timeout }
    }
}

/// Where a message ends.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum End {
    /// With its line. Earlier releases end some replies with the connection instead, which is accepted too.
    Line,
    /// With the connection.
    Connection,
}

impl End {
    /// Appends the part of `received` that belongs to `message`. Returns its length, and whether the message is complete.
    pub(crate) fn extend(self, message: &mut Vec<u8>, received: &[u8], limits: Limits) -> io::Result<(usize, bool)> {
        let newline = received.iter().position(|byte| self == End::Line && *byte == b'\n');
        let length = newline.map_or(received.len(), |index| index + 1);
        if limits.bytes_max < (message.len() + length) as u64 {
            let reason = format!("the message has more than {} bytes", limits.bytes_max);
            return Err(io::Error::new(ErrorKind::FileTooLarge, reason));
        }
        message.extend_from_slice(&received[..length]);
        if message.is_empty() && self == End::Line {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection was closed"));
        }
        Ok((length, newline.is_some() || received.is_empty()))
    }
}

pub(crate) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// Parses a message. One that was cut short fails with [`ErrorKind::UnexpectedEof`], and any other with [`ErrorKind::InvalidData`].
pub fn decode<T: DeserializeOwned>(message: &[u8]) -> io::Result<T> {
    serde_json::from_slice(message).map_err(|error| match error.is_eof() {
        true => io::Error::new(ErrorKind::UnexpectedEof, "the message is incomplete"),
        false => io::Error::new(
            ErrorKind::InvalidData,
            "the message is malformed, or belongs to another release",
        ),
    })
}
