//! Requests in code that may block its thread.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::message::{End, Limits, decode, encode};

/// The pause after `accept` has failed. The cause usually lasts for a while.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The kernel applies a timeout to each buffer that it allocates for a write, so one write must not need many.
const WRITE_BYTES_MAX: usize = 32 << 10;

/// A connection whose messages all have the same limits.
pub struct Connection<S = UnixStream> {
    stream: BufReader<S>,
    socket: fn(&S) -> BorrowedFd<'_>,
    limits: Limits,
}

/// Sends a request on a new connection, and returns its reply.
pub fn ask<T: DeserializeOwned>(socket: &Path, request: &impl Serialize, limits: Limits) -> io::Result<T> {
    Connection::open(socket, limits)?.ask(request)
}

/// Connects within a timeout. A plain `connect` blocks forever once the queue of a frozen server is full.
pub fn connect(socket: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let (address, began) = (SocketAddrUnix::new(socket)?, Instant::now());
    let stream = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    let mut connection = Connection::new(stream.into(), Limits::new(0, timeout));
    connection.call(Timeout::Send, began, |stream| {
        Ok(rustix::net::connect(stream.get_ref(), &address)?)
    })?;
    Ok(connection.stream.into_inner())
}

impl Connection {
    /// Connects within the timeout.
    pub fn open(socket: &Path, limits: Limits) -> io::Result<Connection> {
        Ok(Connection::new(connect(socket, limits.timeout)?, limits))
    }

    /// Takes over an established connection.
    pub fn new(stream: UnixStream, limits: Limits) -> Connection {
        Connection::over(stream, UnixStream::as_fd, limits)
    }
}

impl<S: Read + Write> Connection<S> {
    /// Takes over a stream that wraps a socket, as TLS does.
    pub fn over(stream: S, socket: fn(&S) -> BorrowedFd<'_>, limits: Limits) -> Connection<S> {
        let stream = BufReader::new(stream);
        Connection { stream, socket, limits }
    }

    /// Sends a request, and returns its reply.
    pub fn ask<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> io::Result<T> {
        self.send(request)?;
        self.receive()
    }

    /// Writes one message.
    pub fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.send_bytes(&encode(message)?)
    }

    /// Writes a message that is already encoded.
    pub fn send_bytes(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let began = Instant::now();
        while !bytes.is_empty() {
            let part = &bytes[..bytes.len().min(WRITE_BYTES_MAX)];
            match self.call(Timeout::Send, began, |stream| stream.get_mut().write(part))? {
                0 => return Err(ErrorKind::WriteZero.into()),
                length => bytes = &bytes[length..],
            }
        }
        self.stream.get_mut().flush()
    }

    /// Reads one message.
    pub fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        decode(&self.receive_line()?)
    }

    /// Reads one message without parsing it.
    pub fn receive_line(&mut self) -> io::Result<Vec<u8>> {
        self.read(End::Line)
    }

    /// Reads a message that ends with the connection.
    pub fn receive_to_end(&mut self) -> io::Result<Vec<u8>> {
        self.read(End::Connection)
    }

    fn read(&mut self, end: End) -> io::Result<Vec<u8>> {
        let (began, limits, mut message) = (Instant::now(), self.limits, Vec::new());
        loop {
            let (length, is_complete) = self.call(Timeout::Recv, began, |stream| {
                end.extend(&mut message, stream.fill_buf()?, limits)
            })?;
            self.stream.consume(length);
            if is_complete {
                return Ok(message);
            }
        }
    }

    /// Makes a system call with what is left of the timeout, and repeats it after a signal.
    fn call<T>(
        &mut self,
        direction: Timeout,
        began: Instant,
        mut call: impl FnMut(&mut BufReader<S>) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            let time_left = self.limits.timeout.saturating_sub(began.elapsed());
            if time_left.is_zero() {
                return Err(ErrorKind::TimedOut.into());
            }
            set_socket_timeout((self.socket)(self.stream.get_ref()), direction, Some(time_left))?;
            match call(&mut self.stream) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(ErrorKind::TimedOut.into()),
                result => return result,
            }
        }
    }
}

/// Listens in place of any socket that an earlier process has left behind.
pub fn listen(socket: &Path) -> io::Result<UnixListener> {
    let bound = match std::fs::remove_file(socket) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => UnixListener::bind(socket),
    };
    bound.map_err(|error| io::Error::new(error.kind(), format!("listen on {}: {error}", socket.display())))
}

/// Answers one connection at a time, on this thread. Of consecutive failures, only the first is reported.
pub fn serve(
    listener: &UnixListener,
    mut answer: impl FnMut(UnixStream) -> io::Result<()>,
    report: impl Fn(io::Error),
) {
    let mut is_failing = false;
    for accepted in listener.incoming() {
        if let Err(error) = &accepted {
            tracing::warn!(%error, "socket.accept");
            std::thread::sleep(ACCEPT_PAUSE);
        }
        let answered = accepted.and_then(&mut answer);
        if !std::mem::replace(&mut is_failing, answered.is_err()) {
            answered.unwrap_or_else(&report);
        }
    }
}

/// Answers each connection on a thread of its own. Beyond `connections_max`, further ones are closed.
pub fn serve_concurrently(
    listener: &UnixListener,
    connections_max: usize,
    answer: impl Fn(UnixStream) -> io::Result<()> + Sync,
    report: impl Fn(io::Error),
) {
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        let start = |stream| {
            threads.retain(|thread: &std::thread::ScopedJoinHandle<'_, ()>| !thread.is_finished());
            if connections_max <= threads.len() {
                return Err(io::Error::other(format!("{connections_max} requests are in progress")));
            }
            // The client sees the end of its connection, and reports the failure.
            let work = || answer(stream).unwrap_or_else(|error| tracing::debug!(%error, "socket.disconnect"));
            threads.push(std::thread::Builder::new().spawn_scoped(scope, work)?);
            Ok(())
        };
        serve(listener, start, report);
    });
}
