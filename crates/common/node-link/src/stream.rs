//! A connection to a storage node: plain TCP within a host, and TLS between hosts.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The receiving half of a connection.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;
/// The sending half of a connection. Written data may stay in a buffer until it is flushed.
pub type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// A stream of bytes in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// Either end of a connection.
pub enum Stream {
    /// Both ends are on this host.
    Local(TcpStream),
    /// The other end is on another host.
    Remote(host_link::Stream),
}

impl Stream {
    /// The stream, for reading and writing in turn.
    pub fn duplex(&mut self) -> &mut dyn Duplex {
        match self {
            Stream::Local(stream) => stream,
            Stream::Remote(stream) => stream,
        }
    }

    /// The process at the other end, if that is on another host.
    pub fn remote_peer(&self) -> Option<&host_link::Identity> {
        match self {
            Stream::Local(_) => None,
            Stream::Remote(stream) => Some(stream.peer()),
        }
    }

    /// Splits it, for reading and writing at the same time.
    pub fn into_split(self) -> (Reader, Writer) {
        match self {
            Stream::Local(stream) => {
                let (reader, writer) = stream.into_split();
                (Box::new(reader), Box::new(writer))
            }
            Stream::Remote(stream) => {
                let (reader, writer) = tokio::io::split(stream);
                (Box::new(reader), Box::new(writer))
            }
        }
    }

    /// Registers the socket with the calling thread's runtime, in place of the runtime that accepted it.
    pub fn into_current_runtime(self) -> io::Result<Stream> {
        match self {
            Stream::Local(stream) => TcpStream::from_std(stream.into_std()?).map(Stream::Local),
            Stream::Remote(mut stream) => stream.move_to_current_runtime().map(|()| Stream::Remote(stream)),
        }
    }
}
