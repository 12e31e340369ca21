//! Unix sockets of the instance process.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use node_link::handshake::read_more;
use tokio::io::AsyncRead;
use tokio::net::{UnixListener, UnixStream};
use wire_format::Element;
use wire_format::frame::{decode_fed, take_frame};

/// Pause after a connection could not be accepted, such as for want of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Listens in the place of whatever an earlier process left.
pub fn listen(socket: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => UnixListener::bind(socket),
    }
}

/// The next connection, however many attempts that takes. Cancel-safe.
pub async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => tracing::warn!(socket = ?listener.local_addr().ok(), %error, "socket.accept"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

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
