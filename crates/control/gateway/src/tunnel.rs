//! The framing that lets one TLS connection relay many Unix socket connections, one after the other.
//!
//! Connections are not multiplexed, so a slow reader delays nobody else, and TCP provides the flow control.
//!
//! Invariant: a tunnel is used again only after each side has sent and received one `CLOSE`.

use std::io;
use std::time::Duration;

use host_link::Stream;
use rustix::event::{PollFd, PollFlags, Timespec};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::Notify;

use crate::metrics::{FORWARDED_BYTES, FORWARDS};

/// A frame begins with the length of its data, or with one of the two marks below.
const HEADER_BYTES: usize = size_of::<u16>();
/// The sender's socket has been shut down for writing, but still reads.
const END: u16 = 0;
/// The sender's socket is closed.
const CLOSE: u16 = u16::MAX;
/// A frame fits one TLS record.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// How often a half-closed socket is checked for being closed.
const HANGUP_POLL: Duration = Duration::from_millis(100);

/// Relays one connection to its end. After an error the tunnel must be dropped.
pub(crate) async fn relay(tunnel: &mut Stream, mut socket: UnixStream) -> io::Result<()> {
    let _counted = FORWARDS.hold();
    let ((reader, writer), (incoming, outgoing)) = (socket.split(), tokio::io::split(tunnel));
    let closed = Notify::new();
    let receiving = async { receive(incoming, Some(writer)).await.map(|()| closed.notify_one()) };
    tokio::try_join!(send(reader, outgoing, &closed), receiving).map(drop)
}

/// Closes a connection that cannot be delivered, and keeps the tunnel usable.
pub(crate) async fn decline(tunnel: &mut Stream) -> io::Result<()> {
    write_frame(tunnel, &CLOSE.to_le_bytes()).await?;
    receive(tunnel, None).await
}

/// Whether an idle tunnel is still open. Its peer sends nothing on it, so any event means its end.
pub(crate) fn is_open(tunnel: &Stream) -> bool {
    !has_event(PollFd::new(tunnel.socket(), PollFlags::IN))
}

async fn send(mut socket: ReadHalf<'_>, mut tunnel: impl AsyncWrite + Unpin, closed: &Notify) -> io::Result<()> {
    let (mut frame, mut has_ended) = (vec![0; FRAME_BYTES_MAX], false);
    loop {
        let length = tokio::select! {
            biased;
            () = closed.notified() => break,
            // A Unix socket fails only when its peer has closed it with unread data.
            read = socket.read(&mut frame[HEADER_BYTES..]), if !has_ended => read.unwrap_or(0),
            () = tokio::time::sleep(HANGUP_POLL), if has_ended => 0,
        };
        if 0 < length {
            frame[..HEADER_BYTES].copy_from_slice(&(length as u16).to_le_bytes());
            write_frame(&mut tunnel, &frame[..HEADER_BYTES + length]).await?;
            FORWARDED_BYTES.add(length as u64);
        } else if has_event(PollFd::new(socket.as_ref(), PollFlags::HUP)) {
            break;
        } else if !has_ended {
            write_frame(&mut tunnel, &END.to_le_bytes()).await?;
            has_ended = true;
        }
    }
    write_frame(&mut tunnel, &CLOSE.to_le_bytes()).await
}

/// Reads up to the peer's `CLOSE`. Once the socket is closed, the remaining data is discarded.
async fn receive(mut tunnel: impl AsyncRead + Unpin, mut socket: Option<WriteHalf<'_>>) -> io::Result<()> {
    let mut data = Vec::new();
    loop {
        let header = tunnel.read_u16_le().await?;
        if header == CLOSE {
            return Ok(());
        }
        data.resize(header.into(), 0);
        tunnel.read_exact(&mut data).await?;
        let delivered = match &mut socket {
            Some(socket) if header == END => socket.shutdown().await,
            Some(socket) => socket.write_all(&data).await,
            None => Ok(()),
        };
        if delivered.is_err() {
            socket = None;
        }
    }
}

async fn write_frame(tunnel: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    tunnel.write_all(frame).await?;
    tunnel.flush().await
}

fn has_event(socket: PollFd<'_>) -> bool {
    rustix::event::poll(&mut [socket], Some(&Timespec::default())) == Ok(1)
}
