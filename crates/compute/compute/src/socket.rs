//! Unix sockets of the instance process.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use node_link::handshake::read_more;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe::{Receiver, Sender};
use wire_format::Element;
use wire_format::frame::{decode_fed, take_frame};

/// The next message of a feed. `buffer` keeps what came behind it. Cancel-safe.
pub(crate) async fn hear<T: Element>(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> io::Result<T> {
    loop {
        if let Some(frame) = take_frame(buffer, bytes_max).map_err(io::Error::other)? {
            return decode_fed(frame).map_err(io::Error::other);
        }
        read_more(stream, buffer).await?;
    }
}

/// A connection on the way of each commit or page. A [`UnixStream`] is always watched for room to write, and so wakes this process
/// whenever the other side has read something; this one is watched for that only while a write waits.
pub struct QuietStream {
    socket: Receiver,
    waiting: Option<Sender>,
}

impl QuietStream {
    /// The same connection.
    pub fn new(stream: UnixStream) -> io::Result<QuietStream> {
        QuietStream::from_std(stream.into_std()?)
    }

    /// The same for a non-blocking connection that another thread has accepted.
    pub fn from_std(stream: std::os::unix::net::UnixStream) -> io::Result<QuietStream> {
        // The ends of a pipe ask no more of a file than `read` and `write`, and each is watched for its own direction.
        let socket = Receiver::from_owned_fd_unchecked(stream.into())?;
        Ok(QuietStream { socket, waiting: None })
    }
}

impl AsFd for QuietStream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl AsyncRead for QuietStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, room: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, room)
    }
}

impl AsyncWrite for QuietStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let QuietStream { socket, waiting } = &mut *self;
        let sender = match waiting {
            Some(sender) => sender,
            None => match rustix::io::writev(&*socket, parts) {
                Err(Errno::AGAIN) => {
                    waiting.insert(Sender::from_owned_fd_unchecked(socket.as_fd().try_clone_to_owned()?)?)
                }
                written => return Poll::Ready(Ok(written?)),
            },
        };
        let written = ready!(Pin::new(sender).poll_write_vectored(context, parts));
        *waiting = None;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Write)?))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_quiet_stream_waits_for_room_and_hears_the_end() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut ours = QuietStream::new(ours).unwrap();
        // Many times what the socket holds.
        let sent = Vec::from_iter((0..4 << 20).map(|at: u32| (at % 251) as u8));
        let mut received = vec![0; sent.len()];
        let (written, read) = tokio::join!(ours.write_all(&sent), theirs.read_exact(&mut received));
        assert!(written.is_ok() && read.is_ok() && received == sent);
        assert!(ours.waiting.is_none());

        let leave = async move { theirs.write_all(b"last").await };
        let (written, left) = tokio::join!(ours.write_all(&sent), leave);
        assert!(written.is_err() && left.is_ok());
        let mut last = [0; 4];
        ours.read_exact(&mut last).await.unwrap();
        assert_eq!(&last, b"last");
        assert!(!matches!(ours.read(&mut last).await, Ok(1..)));
    }
}
