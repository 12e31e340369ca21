//! The store as other processes on the host see it: through the control process, or in the file while that is stopped.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use crate::error::StoreError;
use crate::file::{LOCK_RETRY_INTERVAL, RedbStore};
use crate::kv::{Outcome, Snapshot, Store, Transaction};
use crate::message::{ControlAnswer, ControlRequest, WAIT_MAX};

/// How long the control process may take to answer. A commit waits for a disk that the storage nodes may be keeping busy.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a locked file is retried.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting call checks the file while the control process is stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A store that asks the control process. If nothing listens on the socket and the file exists, each call opens the file
/// instead. It never creates or migrates the file.
#[derive(Clone, Debug)]
pub struct Connection {
    socket: PathBuf,
    file: PathBuf,
}

impl Connection {
    /// Refers to the control process behind `socket`, whose store is `file`. Nothing is opened yet.
    pub fn new(socket: &Path, file: &Path) -> Connection {
        Connection {
            socket: socket.to_owned(),
            file: file.to_owned(),
        }
    }

    /// Sends the request, or runs `in_file` if nothing listens. A request that was sent is never repeated.
    fn call(
        &self,
        request: &ControlRequest,
        timeout: Duration,
        in_file: impl Fn(&Path) -> Result<ControlAnswer, StoreError>,
    ) -> Result<ControlAnswer, StoreError> {
        let began = Instant::now();
        loop {
            let error = match connect(&self.socket) {
                Ok(stream) => return exchange(stream, request, timeout).map_err(|error| self.unreachable(error)),
                Err(error) => error,
            };
            let is_stopped = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused);
            // If it is unknown whether the file exists, opening it reports why.
            if !is_stopped || matches!(self.file.try_exists(), Ok(false)) {
                return Err(self.unreachable(error));
            }
            match in_file(&self.file) {
                // The lock's holder is another caller, or a control process that will listen in a moment.
                Err(StoreError::Locked(_)) if began.elapsed() < LOCK_TIMEOUT => std::thread::sleep(LOCK_RETRY_INTERVAL),
                outcome => return outcome,
            }
        }
    }

    fn unreachable(&self, error: std::io::Error) -> StoreError {
        StoreError::Unreachable {
            socket: self.socket.clone(),
            error,
        }
    }
}

impl Store for Connection {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        let request = ControlRequest::ReadPrefix {
            prefix: prefix.to_owned(),
        };
        let in_file = |file: &Path| RedbStore::read_existing(file, prefix).map(ControlAnswer::Snapshot);
        match self.call(&request, TIMEOUT, in_file)? {
            ControlAnswer::Snapshot(snapshot) => Ok(snapshot),
            other => Err(failure(other)),
        }
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        transaction.validate()?;
        let in_file = |file: &Path| {
            RedbStore::open_existing(file)?
                .commit(transaction)
                .map(ControlAnswer::Outcome)
        };
        match self.call(&ControlRequest::Commit(transaction.clone()), TIMEOUT, in_file)? {
            ControlAnswer::Outcome(outcome) => Ok(outcome),
            other => Err(failure(other)),
        }
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        let began = Instant::now();
        loop {
            let slice = timeout.saturating_sub(began.elapsed()).min(WAIT_MAX);
            let request = ControlRequest::Wait {
                prefix: prefix.to_owned(),
                after,
                timeout: slice,
            };
            let in_file = |file: &Path| {
                // The file is closed before the pause, so that others can change it.
                let is_changed = RedbStore::open_existing(file)?.wait(prefix, after, Duration::ZERO)?;
                if !is_changed {
                    std::thread::sleep(slice.min(POLL_INTERVAL));
                }
                Ok(ControlAnswer::Changed(is_changed))
            };
            match self.call(&request, slice + TIMEOUT, in_file)? {
                ControlAnswer::Changed(false) if !slice.is_zero() => {}
                ControlAnswer::Changed(is_changed) => return Ok(is_changed),
                other => return Err(failure(other)),
            }
        }
    }
}

/// Connects with a timeout: the backlog of a suspended process fills up, and a plain `connect` would then block forever.
fn connect(path: &Path) -> std::io::Result<UnixStream> {
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    let stream = UnixStream::from(socket);
    stream.set_write_timeout(Some(TIMEOUT))?;
    net::connect(&stream, &SocketAddrUnix::new(path)?)?;
    Ok(stream)
}

fn exchange(mut stream: UnixStream, request: &ControlRequest, timeout: Duration) -> std::io::Result<ControlAnswer> {
    stream.set_write_timeout(Some(timeout))?;
    stream.set_read_timeout(Some(timeout))?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line)?;
    line.clear();
    match BufReader::new(stream).read_until(b'\n', &mut line) {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(_) => Ok(serde_json::from_slice(&line)?),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
        Err(error) => Err(error),
    }
}

/// The error for an answer of the wrong kind. It omits the answer's content, which may include secrets.
fn failure(answer: ControlAnswer) -> StoreError {
    match answer {
        ControlAnswer::Failed(why) => StoreError::Failed(why),
        _ => StoreError::Failed("its answer does not match the request".to_owned()),
    }
}
