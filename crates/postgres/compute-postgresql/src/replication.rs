//! The instance process is PostgreSQL's one synchronous standby.
//!
//! It reads the WAL from the files, and exchanges positions with the backends through the commit channel. The walsender exchanges the
//! same positions less often, and holds the slot. If a user terminates it, commits wait until the next one has started.
//!
//! Invariants:
//! - PostgreSQL is never told of more WAL than was read, and the slot never passes the walsender's own position.
//! - WAL is read only while a walsender holds the slot.

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use compute::database::{Received, ReplayProgress};
use compute::socket::QuietStream;
use compute::system::now_us;
use replication_protocol::{Client, Event, ProtocolError, request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::Instant;
use units::Lsn;

use crate::channel::Channel;
use crate::wal_reader::{WalFiles, WalReader};

/// The room for each read. The walsender sends only short messages.
const READ_BYTES: usize = 4 << 10;
const CONNECT_PAUSE: Duration = Duration::from_millis(4);
/// The walsender gets a report at least so often. It then releases any commit whose wake-up was lost, and answers with any new flush.
const REPORT_PAUSE_MAX: Duration = Duration::from_millis(200);
/// How long PostgreSQL may refuse the stream before it is taken at its word: a role that was changed just now, or a walsender that is
/// still ending, is in the way for a moment only.
const REFUSAL_LIMIT: Duration = Duration::from_secs(10);
/// As long as a role's name may be: PostgreSQL's library puts the bootstrap superuser's into its place.
pub(crate) const USER_BYTES: usize = 63;
/// Asks PostgreSQL's library to let the log shipper in. PostgreSQL itself does not know the option.
pub(crate) const LET_IN: (&str, &str) = ("_pq_.borealis", "log_shipper");
/// SQLSTATE `cannot_connect_now`: "the database system is starting up".
const CANNOT_CONNECT_NOW: &str = "57P03";
/// SQLSTATE `undefined_object`.
const UNDEFINED_OBJECT: &str = "42704";
/// SQLSTATE `duplicate_object`.
const DUPLICATE_OBJECT: &str = "42710";
/// The classes of SQLSTATEs with which a walsender says that it cannot read the log: `system_error` and `internal_error`.
const UNREADABLE_CLASSES: [&str; 2] = ["58", "XX"];

/// Why the stream is not there.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplicationError {
    #[error("the connection to PostgreSQL: {0}")]
    Io(#[from] std::io::Error),
    #[error("PostgreSQL: {0}")]
    Protocol(#[from] ProtocolError),
    #[error("PostgreSQL ended the stream")]
    Ended,
}

impl ReplicationError {
    /// The SQLSTATE with which PostgreSQL refuses something.
    fn code(&self) -> Option<&str> {
        match self {
            ReplicationError::Protocol(ProtocolError::Server { code, .. }) => Some(code),
            _ => None,
        }
    }

    /// Whether the next stream would end at the same place.
    fn is_lasting(&self) -> bool {
        let class = self.code().and_then(|code| code.get(..2));
        class.is_some_and(|class| UNREADABLE_CLASSES.contains(&class))
    }
}

/// Where the log comes from.
#[derive(Clone, Debug)]
pub(crate) struct Walsender {
    /// PostgreSQL's socket.
    pub(crate) socket: PathBuf,
    /// Name of the standby, and of its slot.
    pub(crate) name: String,
    /// PostgreSQL's timeline.
    pub(crate) timeline: u32,
}

/// The log of one PostgreSQL, over as many connections as it takes.
pub(crate) struct Replication {
    walsender: Walsender,
    channel: Rc<Channel>,
    wal: WalReader,
    link: Link,
    /// The walsender's position, from which it still opens each file.
    sent: Lsn,
    /// The last report to this walsender, and its time.
    reported: Option<(Urgent, Instant)>,
    /// PostgreSQL is being stopped: the end of the stream is the end.
    is_last: bool,
    /// As the walsender has reported it.
    pub(crate) server_version: String,
}

/// The part of a report whose change is sent at once.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Urgent {
    /// The WAL files of the durable position and of the slot's. A report for the first makes the walsender catch up, and one for the
    /// second lets PostgreSQL reuse a file.
    files: [u64; 2],
    feedback: Option<u64>,
}

type Connecting = Pin<Box<dyn Future<Output = Result<Connection, ReplicationError>>>>;

enum Link {
    Connecting(Connecting),
    Connected(Connection),
    Over,
}

impl Replication {
    /// Streams from `start` on, as soon as PostgreSQL listens.
    pub(crate) fn new(walsender: Walsender, channel: Rc<Channel>, files: WalFiles, start: Lsn) -> Replication {
        Replication {
            link: Link::Connecting(Box::pin(connect(walsender.clone(), start, Attempt::First))),
            walsender,
            wal: WalReader::new(files, channel.notices(), start),
            channel,
            sent: start,
            reported: None,
            is_last: false,
            server_version: String::new(),
        }
    }

    /// The next event; cancel-safe. After [`Received::StreamEnded`] the next stream goes on where this one was. An error: PostgreSQL
    /// refuses it for good, or has lost its log. It waits for ever for a PostgreSQL that does not listen yet: the caller watches whether
    /// it lives.
    pub(crate) async fn next(&mut self) -> Result<Received, ReplicationError> {
        let event = match &mut self.link {
            Link::Connecting(connecting) => {
                let connection = connecting.await?;
                self.server_version = connection.client.server_version().to_owned();
                self.link = Link::Connected(connection);
                return Ok(Received::StreamStarted);
            }
            Link::Connected(connection) => tokio::select! {
                event = connection.next() => event,
                waited = self.wal.wait() => return Ok(waited.map(|()| Received::Log)?),
            },
            Link::Over => std::future::pending().await,
        };
        match event {
            Ok(Event::Keepalive { end, reply_requested }) => {
                self.note_sent(end);
                self.reported.take_if(|_| reply_requested);
            }
            // The library of an earlier release lets the walsender send the WAL.
            Ok(Event::Wal { start, bytes }) => self.note_sent(start.advanced_by(bytes.len() as u64)),
            Ok(Event::Notice(notice)) => tracing::info!(%notice, "replication.notice"),
            Ok(_) => {}
            Err(why) => {
                self.end_stream(why);
                return Ok(Received::StreamEnded);
            }
        }
        Ok(Received::Log)
    }

    /// The next WAL and where it begins, if [`Replication::next`] has found any.
    pub(crate) fn read(&mut self) -> std::io::Result<Option<(Lsn, &[u8])>> {
        match self.link {
            Link::Connected(_) => self.wal.read(),
            Link::Connecting(_) | Link::Over => Ok(None),
        }
    }

    /// Releases the durable commits, and reports to the walsender if it is time to. If the stream has ended, its next event says so.
    pub(crate) async fn report(&mut self, durable: Lsn, readers: ReplayProgress) {
        // A switch of WAL files makes the file's end durable before its padding has been read.
        let durable = durable.min(self.wal.position());
        if let Err(error) = self.channel.acknowledge(durable, readers.replayed.min(durable)) {
            // The walsender must not release a commit that the library does not know to be durable.
            return tracing::warn!(%error, "replication.acknowledge");
        }
        let Link::Connected(connection) = &mut self.link else {
            return;
        };
        let confirmed = durable.min(self.sent);
        let urgent = Urgent {
            files: [durable, confirmed].map(|lsn| self.wal.files.number(lsn)),
            feedback: readers.feedback,
        };
        let is_recent = |(told, at): (Urgent, Instant)| told == urgent && at.elapsed() < REPORT_PAUSE_MAX;
        if self.reported.is_some_and(is_recent) {
            return;
        }
        let mut messages = request::status_update(confirmed, readers.replayed.min(confirmed), now_us());
        let before = self.reported.replace((urgent, Instant::now()));
        if before.is_none_or(|(told, _)| told.feedback != readers.feedback) {
            messages.extend(request::feedback(readers.feedback, now_us()));
        }
        if let Err(error) = connection.send(&messages).await {
            tracing::debug!(%error, "replication.report");
        }
    }

    /// PostgreSQL is being stopped: it lets nobody in any more, so no stream follows this one.
    pub(crate) fn stop(&mut self) {
        self.is_last = true;
        if let Link::Connecting(_) = self.link {
            self.link = Link::Over;
        }
    }

    fn note_sent(&mut self, sent: Lsn) {
        self.sent = sent;
        self.wal.note_flushed(sent);
    }

    fn end_stream(&mut self, why: ReplicationError) {
        let received = self.wal.position();
        tracing::info!(%why, %received, "replication.end");
        (self.sent, self.reported) = (received, None);
        self.wal.close();
        self.link = if self.is_last {
            Link::Over
        } else if why.is_lasting() {
            Link::Connecting(Box::pin(std::future::ready(Err(why))))
        } else {
            Link::Connecting(Box::pin(connect(self.walsender.clone(), received, Attempt::Again)))
        };
    }
}

/// Whether this PostgreSQL has streamed before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    /// It may not even listen yet.
    First,
    /// It has a slot, which keeps the log.
    Again,
}

/// Begins a stream, as soon as PostgreSQL listens.
async fn connect(walsender: Walsender, start: Lsn, attempt: Attempt) -> Result<Connection, ReplicationError> {
    let mut has_slot = attempt == Attempt::Again;
    let mut refused_since = None;
    loop {
        let error = match Connection::start(&walsender, start, has_slot).await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        match error.code() {
            Some(DUPLICATE_OBJECT) => has_slot = true,
            // The session that ended the stream dropped the slot as well. The log may still be there.
            Some(UNDEFINED_OBJECT) => has_slot = false,
            _ => {}
        }
        let is_early = matches!(error, ReplicationError::Io(_)) || error.code() == Some(CANNOT_CONNECT_NOW);
        if (attempt == Attempt::Again || !is_early)
            && REFUSAL_LIMIT < refused_since.get_or_insert_with(Instant::now).elapsed()
        {
            return Err(error);
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

/// Logs in with a name that makes the library perform a task, and waits until it has.
pub(crate) async fn knock(walsender: Walsender, login: &str) {
    if let Err(error) = Connection::open(&walsender, login).await {
        tracing::debug!(%error, "replication.knock");
    }
}

/// One connection.
struct Connection {
    stream: QuietStream,
    client: Client,
}

impl Connection {
    /// Connects, as a role that may stream.
    async fn open(walsender: &Walsender, login: &str) -> Result<Connection, ReplicationError> {
        let Walsender { socket, name, .. } = walsender;
        let stream = UnixStream::connect(socket).await?;
        server_user::verify_peer(&stream)?;
        let mut connection = Connection {
            stream: QuietStream::new(stream)?,
            client: Client::new(),
        };
        let settings = [
            LET_IN,
            ("application_name", name),
            // What users have loaded into every session cannot keep this one from beginning.
            ("session_preload_libraries", ""),
            ("local_preload_libraries", ""),
            ("idle_session_timeout", "0"),
            ("post_auth_delay", "0"),
        ];
        let user = format!("{login:_<USER_BYTES$}");
        connection.send(&request::startup(&user, &settings)).await?;
        connection.until(&Event::Ready).await?;
        Ok(connection)
    }

    async fn start(walsender: &Walsender, start: Lsn, has_slot: bool) -> Result<Connection, ReplicationError> {
        let Walsender { name, timeline, .. } = walsender;
        let mut connection = Connection::open(walsender, "borealis_log_shipper").await?;
        if !has_slot {
            connection.send(&request::create_slot(name)).await?;
            connection.until(&Event::Ready).await?;
        }
        let command = request::start_replication(name, start, *timeline);
        connection.send(&command).await?;
        connection.until(&Event::StreamStarted).await?;
        Ok(connection)
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), ReplicationError> {
        Ok(self.stream.write_all(bytes).await?)
    }

    async fn until(&mut self, wanted: &Event) -> Result<(), ReplicationError> {
        while self.next().await? != *wanted {}
        Ok(())
    }

    /// The next event; cancel-safe.
    async fn next(&mut self) -> Result<Event, ReplicationError> {
        loop {
            if let Some(event) = self.client.next_event()? {
                return match event {
                    Event::StreamEnded => Err(ReplicationError::Ended),
                    event => Ok(event),
                };
            }
            let buffer = self.client.buffer();
            buffer.reserve(READ_BYTES);
            if self.stream.read_buf(buffer).await? == 0 {
                return Err(ReplicationError::Ended);
            }
        }
    }
}
