//! What an isolated server asks of its instance process, because it lacks the permission itself.
//!
//! A connection carries one request and one reply. Each is a tag byte and a body, and ends with its direction of the stream.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// In the environment of an isolated server: the path of the socket.
pub(crate) const SOCKET_VARIABLE: &str = "BOREALIS_INSTANCE_SOCKET";
/// Longer than the instance process waits for the metadata store and for the other hosts.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The instance process trusts no part of it.
#[derive(PartialEq, Eq, Debug)]
pub enum Request<'a> {
    /// The server was denied this absolute path. The instance process shares the settings files again, and sends a TLS file.
    Open(&'a Path),
    /// `ALTER SYSTEM` replaces `postgresql.auto.conf`.
    ReplaceAutoSettings {
        /// The file that the statement has read.
        previous: &'a [u8],
        /// The file that it has written.
        next: &'a [u8],
    },
    /// `aurora_inject_crash` kills the instance process.
    Crash,
}

/// The answer of the instance process.
#[derive(PartialEq, Eq, Debug)]
pub enum Reply {
    /// The request was carried out. After [`Request::Open`], the server tries the path again.
    Done,
    /// A certificate, a revocation list or a key.
    File {
        /// Whether its permissions are strict enough for a private key.
        is_private: bool,
        /// Its contents.
        contents: Vec<u8>,
    },
    /// The file does not exist.
    Missing,
    /// The request has failed with this message.
    Failed(String),
}

impl<'a> Request<'a> {
    /// Sends the request from inside a server.
    pub fn send(&self) -> io::Result<Reply> {
        let mut stream = UnixStream::connect(std::env::var_os(SOCKET_VARIABLE).ok_or(io::ErrorKind::NotConnected)?)?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.write_all(&self.encode())?;
        stream.shutdown(Shutdown::Write)?;
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply)?;
        match Reply::decode(&reply) {
            Some(Reply::Failed(message)) => Err(io::Error::other(message)),
            reply => reply.ok_or_else(|| io::Error::other("the instance process has not answered")),
        }
    }

    /// Each field has a length, so that the request of a process that was killed while sending is invalid.
    pub fn encode(&self) -> Vec<u8> {
        let field = |bytes: &[u8]| [&(bytes.len() as u64).to_le_bytes(), bytes].concat();
        match self {
            Request::Open(path) => [vec![b'o'], field(path.as_os_str().as_bytes())].concat(),
            Request::ReplaceAutoSettings { previous, next } => [vec![b'a'], field(previous), field(next)].concat(),
            Request::Crash => vec![b'c'],
        }
    }

    /// Returns `None` unless the bytes are exactly one request.
    pub fn decode(bytes: &'a [u8]) -> Option<Request<'a>> {
        let (tag, mut rest) = bytes.split_first()?;
        let mut field = || {
            let (length, after) = rest.split_first_chunk()?;
            let field;
            (field, rest) = after.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
            Some(field)
        };
        let request = match tag {
            b'o' => Request::Open(Path::new(OsStr::from_bytes(field()?))),
            b'a' => Request::ReplaceAutoSettings {
                previous: field()?,
                next: field()?,
            },
            b'c' => Request::Crash,
            _ => return None,
        };
        rest.is_empty().then_some(request)
    }
}

impl Reply {
    /// The bytes that the instance process sends.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Reply::Done => vec![b'd'],
            Reply::File { is_private, contents } => [&[b'f', u8::from(*is_private)], &contents[..]].concat(),
            Reply::Missing => vec![b'm'],
            Reply::Failed(message) => [b"e", message.as_bytes()].concat(),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Reply> {
        Some(match bytes {
            [b'd'] => Reply::Done,
            [b'f', is_private, contents @ ..] => Reply::File {
                is_private: *is_private != 0,
                contents: contents.to_vec(),
            },
            [b'm'] => Reply::Missing,
            [b'e', message @ ..] => Reply::Failed(String::from_utf8_lossy(message).into_owned()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_request_is_decoded() {
        let replacement = Request::ReplaceAutoSettings {
            previous: b"",
            next: b"work_mem = '5MB'\n",
        };
        for request in [Request::Open(Path::new("/etc/shop.key")), replacement, Request::Crash] {
            let bytes = request.encode();
            assert!((0..bytes.len()).all(|length| Request::decode(&bytes[..length]).is_none()));
            assert_eq!(Request::decode(&[&bytes[..], b"c"].concat()), None);
            assert_eq!(Request::decode(&bytes), Some(request));
        }
    }
}
