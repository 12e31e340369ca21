//! The instance's side of a tunnel: copies between it and the local socket that stands for the client, and adds checkpoints.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use innodb_session::Checkpoint;
use metadata_store::message::Instance;
use pg_session::{Capture, Checkpoints, DetachedSession};
use rustix::io::ioctl_fionread;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use wire_format::handover::CancelKey;

use super::link::{CHUNK_BYTES, Connection, Frame, IDLE_BUFFER_BYTES, Link, WINDOW_BYTES, read_chunk, unexpected};
use crate::lock::locked;
use crate::mysql_file::MysqlFile;
use crate::shared_state_file::SharedStateFile;

/// Input is confirmed in steps of this size. The local socket holds about as much, so the window never fills unnoticed.
const CONFIRMATION_BYTES: usize = WINDOW_BYTES / 4;
/// A backend publishes a few heads right after an answer, so a checkpoint is tried this often without a pause.
const QUICK_ATTEMPTS: u32 = 4;
/// After this many attempts the answer leaves without its checkpoint.
const ATTEMPTS_MAX: u32 = 12;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(1);
/// A checkpoint that is missing, or was taken while the backend was sending, is taken again after this idle time.
const SETTLE_PAUSE: Duration = Duration::from_millis(20);

/// Where the state of a session is.
pub(crate) enum Source {
    Attached(SharedStateFile),
    Detached(DetachedSession),
}

/// A client of another host. The code that serves it tells its [`Relay`] here what becomes of it.
pub(crate) struct Relayed {
    /// No other instance gets it.
    pub(crate) instance: Instance,
    pub(crate) connection: Connection,
    /// A duplicate of the server's end of the local socket.
    served: OwnedFd,
    is_recalled: watch::Sender<bool>,
    was_detached: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The input that the local socket has taken.
    written_bytes: u64,
    /// The position in the tunnel's input minus the session's own count, modulo 2^64.
    input_offset: u64,
    unsent_notes: Option<Vec<u8>>,
    key: Option<CancelKey>,
    source: Option<Source>,
    /// The source for a client of MariaDB, and what that client had been sent before it came.
    mysql: Option<(MysqlFile, innodb_session::Checkpoints)>,
    output_offset: u64,
    returned: Option<Vec<u8>>,
}

impl Relayed {
    /// The client has a session from now on, which has received so many bytes before. No backend has its socket yet.
    pub(crate) fn begin_session(&self, key: CancelKey, notes: Vec<u8>, received_total: u64) -> io::Result<()> {
        let consumed = self.consumed_bytes()?;
        let mut state = locked(&self.state);
        state.input_offset = consumed.wrapping_sub(received_total);
        (state.key, state.unsent_notes) = (Some(key), Some(notes));
        Ok(())
    }

    /// The same for a client of MariaDB. The tunnel has begun at these positions of its input and its output.
    pub(crate) fn begin_mysql(&self, key: CancelKey, [input, output]: [u64; 2]) {
        let mut state = locked(&self.state);
        (state.input_offset, state.output_offset) = (input.wrapping_neg(), output);
        (state.key, state.unsent_notes) = (Some(key), Some(key.to_le_bytes().to_vec()));
    }

    pub(crate) fn set_mysql_file(&self, file: MysqlFile) {
        locked(&self.state).mysql = Some((file, Default::default()));
    }

    /// The session is no longer on this host.
    pub(crate) fn end_session(&self) {
        let mut state = locked(&self.state);
        (state.key, state.source, state.mysql) = (None, None, None);
    }

    pub(crate) fn key(&self) -> Option<CancelKey> {
        locked(&self.state).key
    }

    /// `None` while the proxy itself answers the client.
    pub(crate) fn set_source(&self, source: Option<Source>) {
        if matches!(source, Some(Source::Detached(_))) {
            self.was_detached.notify_one();
        }
        locked(&self.state).source = source;
    }

    /// The endpoint's proxy is to go on with the client. See [`Frame::Returned`].
    pub(crate) fn give_back(&self, state: Vec<u8>) {
        locked(&self.state).returned = Some(state);
    }

    pub(crate) fn recall(&self) {
        self.is_recalled.send_replace(true);
    }

    /// Returns once one of the two proxies is stopping, or the session is to move to another instance.
    pub(crate) async fn recalled(&self) {
        drop(self.is_recalled.subscribe().wait_for(|is_recalled| *is_recalled).await);
    }

    fn consumed_bytes(&self) -> io::Result<u64> {
        Ok(locked(&self.state).written_bytes - ioctl_fionread(&self.served)?)
    }
}

/// See the module. When it is dropped, the server sees its client leave.
pub(crate) struct Relay {
    pub(crate) client: Arc<Relayed>,
    link: Link,
    socket: UnixStream,
    input: VecDeque<u8>,
    /// The end of the input has arrived, and is not passed on yet.
    owes_end: bool,
    confirmed_bytes: u64,
    /// Output that waits for its checkpoint, and the count of what was queued before it.
    output: Vec<u8>,
    queued_bytes: u64,
    has_output_ended: bool,
    checkpoints: Checkpoints,
    freshness: Freshness,
}

/// Whether the other proxy needs another checkpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Freshness {
    Current,
    /// It does, after [`SETTLE_PAUSE`].
    Unsettled,
    /// It does, at the end of the request.
    Stale,
}

impl Relay {
    /// Also returns the socket to serve. That is a Unix socket with the type of every other client, so it has no TCP options.
    pub(crate) fn new(link: Link, instance: Instance, connection: Connection) -> io::Result<(Relay, TcpStream)> {
        let (served, socket) = file_passing::relayed::pair(connection.client)?;
        // The kernel doubles the size.
        rustix::net::sockopt::set_socket_send_buffer_size(&socket, CONFIRMATION_BYTES / 2)?;
        let client = Arc::new(Relayed {
            instance,
            connection,
            served: served.try_clone()?.into(),
            is_recalled: watch::Sender::new(false),
            was_detached: Notify::new(),
            state: Mutex::default(),
        });
        let relay = Relay {
            client,
            link,
            socket: UnixStream::from_std(socket)?,
            input: VecDeque::new(),
            owes_end: false,
            confirmed_bytes: 0,
            output: Vec::new(),
            queued_bytes: 0,
            has_output_ended: false,
            checkpoints: Checkpoints::default(),
            freshness: Freshness::Current,
        };
        Ok((relay, TcpStream::from_std(OwnedFd::from(served).into())?))
    }

    /// Relays until the tunnel fails. [`Relay::finish`] loses nothing after this was cancelled.
    pub(crate) async fn run(&mut self) -> io::Result<!> {
        loop {
            if self.input.is_empty() && std::mem::take(&mut self.owes_end) {
                self.socket.shutdown().await?;
            }
            let may_send = self.link.is_flushed() && !self.has_output_ended;
            let (mut from_server, mut to_server) = self.socket.split();
            tokio::select! {
                frame = self.link.advance(true) => match frame? {
                    Some(Frame::Input(bytes)) if self.input.len() <= WINDOW_BYTES => self.input.extend(bytes),
                    Some(Frame::InputEnd) => self.owes_end = true,
                    Some(Frame::Recall) => self.client.recall(),
                    Some(_) => return Err(unexpected()),
                    None => {}
                },
                written = to_server.write(self.input.as_slices().0), if !self.input.is_empty() => match written {
                    // The server has cut the client, and its last output is still to be relayed.
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.input.clear(),
                    written => self.note_written(written?)?,
                },
                output = read_chunk(&mut from_server), if may_send => {
                    self.output = output?;
                    self.has_output_ended = self.output.is_empty();
                    self.send_output().await?;
                }
                () = sleep(SETTLE_PAUSE), if may_send && self.freshness == Freshness::Unsettled => self.send_output().await?,
                () = self.client.was_detached.notified(), if may_send && self.freshness == Freshness::Stale => self.send_output().await?,
            }
        }
    }

    /// Sends the last output and the client's fate, once this host has finished with it.
    pub(crate) async fn finish(mut self) -> io::Result<()> {
        self.drain_socket()?;
        self.queue_output();
        self.queue_notes();
        let returned = locked(&self.client.state).returned.take();
        self.link.queue(&match returned {
            Some(state) => Frame::Returned {
                position: self.client.consumed_bytes()?,
                state,
            },
            None => Frame::Closed,
        });
        drop(self.socket);
        // The other proxy closes first: closing with unread input would reset the connection, and could destroy the last frames.
        while self.link.receive().await.is_ok() {}
        Ok(())
    }

    fn note_written(&mut self, count: usize) -> io::Result<()> {
        self.input.drain(..count);
        if self.input.is_empty() {
            self.input.shrink_to(IDLE_BUFFER_BYTES);
        }
        let due_bytes = self.confirmed_bytes + CONFIRMATION_BYTES as u64;
        let written_bytes = {
            let mut state = locked(&self.client.state);
            state.written_bytes += count as u64;
            state.written_bytes
        };
        if due_bytes <= written_bytes && due_bytes <= self.client.consumed_bytes()? {
            self.confirmed_bytes = self.client.consumed_bytes()?;
            self.link.queue(&Frame::Consumed(self.confirmed_bytes));
        }
        Ok(())
    }

    /// Queues the output, in one frame with a checkpoint if it ends an answer.
    async fn send_output(&mut self) -> io::Result<()> {
        self.freshness = Freshness::Unsettled;
        for attempt in 1..=ATTEMPTS_MAX {
            match self.capture()? {
                Capture::Taken {
                    bytes,
                    received_total,
                    has_sent_all,
                } => {
                    let position = received_total.wrapping_add(locked(&self.client.state).input_offset);
                    self.confirmed_bytes = self.confirmed_bytes.max(position);
                    self.queue_notes();
                    let output = self.take_output();
                    self.link.queue(&Frame::Checkpoint {
                        position,
                        output,
                        session: bytes,
                    });
                    if has_sent_all {
                        self.freshness = Freshness::Current;
                    }
                    break;
                }
                Capture::Busy => {
                    self.freshness = Freshness::Stale;
                    break;
                }
                Capture::Changing if CHUNK_BYTES <= self.output.len() => break,
                Capture::Changing if QUICK_ATTEMPTS <= attempt => sleep(ATTEMPT_PAUSE).await,
                Capture::Changing => {}
            }
            self.drain_socket()?;
        }
        self.queue_output();
        Ok(())
    }

    fn capture(&mut self) -> io::Result<Capture> {
        let state = &mut *locked(&self.client.state);
        if let Some((file, checkpoints)) = &mut state.mysql {
            let position = state.output_offset + self.queued_bytes + self.output.len() as u64;
            return Ok(match file.checkpoint(checkpoints, position)? {
                Checkpoint::Taken(bytes, received_total) => Capture::Taken {
                    bytes,
                    received_total,
                    has_sent_all: true,
                },
                Checkpoint::Busy => Capture::Busy,
                Checkpoint::Changing => Capture::Changing,
            });
        }
        let Some(source) = &state.source else {
            return Ok(Capture::Busy);
        };
        let read = |at, into: &mut [u8]| match source {
            Source::Attached(shared_state) => shared_state.read_at(at, into),
            Source::Detached(session) => session.read_at(at, into),
        };
        let is_drained = || Ok(ioctl_fionread(&self.socket)? == 0);
        self.checkpoints.capture(
            read,
            self.queued_bytes + self.output.len() as u64,
            is_drained,
            SystemTime::now(),
        )
    }

    /// Takes the output that the socket has now, whether or not the runtime has noticed it.
    fn drain_socket(&mut self) -> io::Result<()> {
        let mut at = self.output.len();
        self.output.resize(at + ioctl_fionread(&self.socket)? as usize, 0);
        while at < self.output.len() {
            at += rustix::io::read(&self.socket, &mut self.output[at..])?;
        }
        Ok(())
    }

    fn take_output(&mut self) -> Vec<u8> {
        self.queued_bytes += self.output.len() as u64;
        std::mem::take(&mut self.output)
    }

    fn queue_output(&mut self) {
        if !self.output.is_empty() {
            let frame = Frame::Output(self.take_output());
            self.link.queue(&frame);
        }
    }

    fn queue_notes(&mut self) {
        if let Some(notes) = locked(&self.client.state).unsent_notes.take() {
            self.link.queue(&Frame::Notes(notes));
        }
    }
}
