//! Requests in asynchronous code. Only [`accept`] is cancel-safe.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::blocking::{self, ACCEPT_PAUSE};
use crate::message::{End, Limits, decode, encode};

/// Messages are read through this type, so that the code is compiled once.
type Reader<'a> = dyn AsyncBufRead + Unpin + Send + 'a;

/// Sends a request on a new connection, and returns its reply. The timeout covers both.
pub async fn ask<T: DeserializeOwned>(socket: &Path, request: &impl Serialize, limits: Limits) -> io::Result<T> {
    let exchange = async {
        let mut stream = BufReader::new(UnixStream::connect(socket).await?);
        send(&mut stream, request, limits.timeout).await?;
        receive(&mut stream, limits).await
    };
    timeout(limits.timeout, exchange).await?
}

/// Writes one message.
pub async fn send(
    stream: &mut (dyn AsyncWrite + Unpin + Send),
    message: &impl Serialize,
    within: Duration,
) -> io::Result<()> {
    let line = encode(message)?;
    let write = async {
        stream.write_all(&line).await?;
        stream.flush().await
    };
    timeout(within, write).await?
}

/// Reads one message.
pub async fn receive<T: DeserializeOwned>(stream: &mut Reader<'_>, limits: Limits) -> io::Result<T> {
    decode(&receive_line(stream, limits).await?)
}

/// Reads a message that may take long to arrive, but fails as soon as its sender has been silent for `silence_max`.
pub async fn receive_unless_silent<T: DeserializeOwned>(
    stream: &mut Reader<'_>,
    limits: Limits,
    silence_max: Duration,
) -> io::Result<T> {
    decode(&read(stream, End::Line, limits, silence_max).await?)
}

/// Reads one message without parsing it.
pub async fn receive_line(stream: &mut Reader<'_>, limits: Limits) -> io::Result<Vec<u8>> {
    read(stream, End::Line, limits, limits.timeout).await
}

/// Reads a message that ends with the connection.
pub async fn receive_to_end(stream: &mut Reader<'_>, limits: Limits) -> io::Result<Vec<u8>> {
    read(stream, End::Connection, limits, limits.timeout).await
}

async fn read(stream: &mut Reader<'_>, end: End, limits: Limits, silence_max: Duration) -> io::Result<Vec<u8>> {
    let (began, mut message) = (tokio::time::Instant::now(), Vec::new());
    loop {
        let time_left = limits.timeout.saturating_sub(began.elapsed());
        let received = timeout(time_left.min(silence_max), stream.fill_buf()).await??;
        let (length, is_complete) = end.extend(&mut message, received, limits)?;
        stream.consume(length);
        if is_complete {
            return Ok(message);
        }
    }
}

/// Listens in place of any socket that an earlier process has left behind.
pub fn listen(socket: &Path) -> io::Result<UnixListener> {
    let listener = blocking::listen(socket)?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

/// The next connection of any kind of listener, however many attempts that takes.
pub async fn accept<T, F: Future<Output = io::Result<T>>>(mut attempt: impl FnMut() -> F) -> T {
    loop {
        match attempt().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "socket.accept"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

/// Answers each connection in a local task. Beyond `connections_max`, further ones wait. Dropping it closes all of them.
pub async fn serve<F: Future<Output = io::Result<()>> + 'static>(
    listener: UnixListener,
    connections_max: usize,
    answer: impl Fn(UnixStream) -> F,
    report: impl Fn(io::Error),
) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            (stream, _) = accept(|| listener.accept()), if connections.len() < connections_max => {
                connections.spawn_local(answer(stream));
            }
            Some(ended) = connections.join_next() => ended.map_err(io::Error::other).flatten().unwrap_or_else(&report),
        }
    }
}
