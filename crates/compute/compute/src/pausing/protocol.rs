//! The socket `DIR/run/NAME.pause` of an instance process, which carries lines of JSON.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use local_requests::Limits;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::UnixStream;

use crate::activity::Inspection;

const LINE_BYTES_MAX: u64 = 64 << 10;
/// How long a busy instance may take to read a message, or to answer a request to resume.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    /// To the writer. It answers at once whether it is paused, and closes the connection when it no longer is.
    Resume { awake_for: Duration },
    /// To a reader, which answers with its activity. A hold lasts as long as the connection.
    Inspect(Inspection),
    /// Follows a hold. The reader stops its server, and starts the next one when the connection closes.
    Pause,
}

/// One connection to that socket.
pub struct Connection(BufReader<UnixStream>);

/// Resumes the writer with this status socket, or restarts its idle time. It does not pause within `awake_for`. If it was paused, the
/// result is a connection that closes when the resume has succeeded or failed.
pub async fn request_resume(status_socket: &Path, awake_for: Duration) -> io::Result<Option<Connection>> {
    let mut writer = Connection::open(status_socket, Request::Resume { awake_for }).await?;
    Ok(writer.receive::<bool>(TIMEOUT).await?.then_some(writer))
}

pub(super) fn socket(status_socket: &Path) -> PathBuf {
    status_socket.with_extension("pause")
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Connection {
        Connection(BufReader::new(stream))
    }

    pub(super) async fn open(status_socket: &Path, request: Request) -> io::Result<Connection> {
        let mut connection = Connection::new(UnixStream::connect(socket(status_socket)).await?);
        connection.send(&request).await?;
        Ok(connection)
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        local_requests::send(&mut self.0, message, TIMEOUT).await
    }

    pub(super) async fn receive<T: DeserializeOwned>(&mut self, timeout: Duration) -> io::Result<T> {
        local_requests::receive(&mut self.0, Limits::new(LINE_BYTES_MAX, timeout)).await
    }

    /// Returns when the other side has closed it. Cancel-safe.
    pub async fn closed(&mut self) {
        while self.0.read_u8().await.is_ok() {}
    }
}
