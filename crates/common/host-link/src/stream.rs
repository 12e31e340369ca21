//! An established connection to another host.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::identity::Identity;
use crate::route::Service;

const USER_TIMEOUT_MS: u32 = 10_000;
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_PROBES: u32 = 5;
/// Without a buffer, rustls would make a system call for every 4 KiB.
const READ_BYTES: usize = 32 << 10;

/// A TLS connection with a verified peer. Written data may stay in a buffer until the stream is flushed.
#[derive(Debug)]
pub struct Stream {
    pub(crate) tls: Box<TlsStream<BufReader<TcpStream>>>,
    pub(crate) peer: Identity,
    pub(crate) service: Service,
}

impl Stream {
    /// The process at the other end.
    pub fn peer(&self) -> &Identity {
        &self.peer
    }

    /// The socket, for its addresses and options.
    pub fn socket(&self) -> &TcpStream {
        self.tls.get_ref().0.get_ref()
    }

    /// Sets `TCP_USER_TIMEOUT`, which is 10 seconds at first. It also ends a connection whose peer is alive but does not read.
    pub fn set_user_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        let timeout_ms = timeout.map_or(0, |timeout| u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX));
        Ok(sockopt::set_tcp_user_timeout(self.socket(), timeout_ms)?)
    }

    /// Registers the socket with the calling thread's runtime, in place of the runtime that accepted it.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let socket = self.tls.get_mut().0.get_mut();
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }
}

/// Sets the options that both ends use.
pub(crate) fn prepare(socket: TcpStream) -> io::Result<BufReader<TcpStream>> {
    socket.set_nodelay(true)?;
    sockopt::set_tcp_user_timeout(&socket, USER_TIMEOUT_MS)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&socket, KEEPALIVE_PROBES)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    Ok(BufReader::with_capacity(READ_BYTES, socket))
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The messages inside have lengths, so a missing close_notify is an ordinary end and needs no long explanation.
        Pin::new(&mut self.tls)
            .poll_read(context, buffer)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => error.kind().into(),
                _ => error,
            })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(context)
    }
}
