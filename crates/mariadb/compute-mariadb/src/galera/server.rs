//! The requests to a running server. None has a timeout of its own.

use std::io;
use std::path::PathBuf;

use mariadb_messages::galera::{self, CATCH_UP, DEPARTURE, HOLD, IS_READY, LEAD, SOCKET};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::position::Position;

const REASON_BYTES_MAX: u64 = 4096;

/// The server of the instance with this folder.
pub struct Server(pub PathBuf);

impl Server {
    /// Whether it is part of the majority, and has caught up.
    pub async fn is_ready(&self) -> io::Result<bool> {
        Ok(self.send(IS_READY).await?.read_u8().await? != 0)
    }

    /// Returns when its volume has every commit that any writer had acknowledged before the call.
    pub async fn catch_up(&self) -> io::Result<()> {
        self.send(CATCH_UP).await?.read_u8().await.map(drop)
    }

    /// Keeps its volume at exactly the returned position until the connection is dropped. Commits wait meanwhile.
    pub async fn hold(&self) -> io::Result<(Position, UnixStream)> {
        let (mut stream, mut position) = (self.send(HOLD).await?, galera::Position::default());
        stream.read_exact(&mut position).await?;
        Ok((Position::decode(&position).ok_or(io::ErrorKind::InvalidData)?, stream))
    }

    /// Makes it lead the comparison for a few seconds. The result changes with each DDL statement.
    pub async fn lead(&self) -> io::Result<u64> {
        self.send(LEAD).await?.read_u64().await
    }

    /// Why it has left the group and needs a new fork, if it has.
    pub async fn departure(&self) -> io::Result<Option<String>> {
        let mut reason = String::new();
        self.send(DEPARTURE)
            .await?
            .take(REASON_BYTES_MAX)
            .read_to_string(&mut reason)
            .await?;
        Ok((!reason.is_empty()).then_some(reason))
    }

    async fn send(&self, request: u8) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(self.0.join(SOCKET)).await?;
        server_user::verify_peer(&stream)?;
        stream.write_u8(request).await?;
        Ok(stream)
    }
}
