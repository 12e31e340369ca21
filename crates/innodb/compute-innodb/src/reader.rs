//! One run of a server as a reader (`docs/mariadb/readers.md`).
//!
//! The server starts on the volume as of one position, as it would after a crash there. This process takes the writer's binlog out
//! of the durable log, and is the server's replication source. What the server writes stays on this host. It is never promoted and
//! never recovered: a renewal replaces it with a server at a later position.
//!
//! Invariant: once a change cannot be applied, the reader's LSN stands still, so its lag shows that until it is renewed.

mod follower;
mod position;
mod progress;
mod renewal;
mod source;
mod start;

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::process::{ChildStderr, Command};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute::catalog::{Catalog, SharedCatalog};
use compute::database::{ReaderOrigin, ReaderStart, ReplayProgress, Server, Standby};
use compute::log::{Records, Stretch};
use compute::metrics::READER_RENEWALS;
use compute::pages::PageSource;
use compute::status::{InstanceState, InstanceStatus};
use compute::task::Task;
use compute::{Ended, broken};
use innodb_messages::{comparison, socket};
use innodb_volume::{PageRedo, VolumeRecord};
use local_requests::listen;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};
use units::Lsn;
use volume::{FlushParts, RecoveredVolume};
use wire_format::CatalogEntry;
use wire_format::feed::{Drain, StartingPoint};

use crate::changed_pages::ChangedPages;
use crate::changes::Changes;
use crate::config::{Config, ReportDifference};
use crate::directory::Directory;
use crate::flush::Flushes;
use crate::maintenance::{self, Session};
use crate::process::{ServerProcess, State};
use crate::publisher::has_binlog_for_readers;
use crate::resizer::Resizer;
use crate::writer::Library;
pub use follower::Follower;
use position::AppliedPosition;
use progress::Progress;
pub use renewal::Renewals;
use renewal::{Cause, Observation};
use source::Source;
pub use source::{Protocol, SourceLogin};
pub use start::follower_at;

/// A reader's `server_id` is its number plus this.
const SERVER_ID_BASE: u32 = 1_000_000_000;
/// How often a starting server is asked whether it is ready.
const START_POLL: Duration = Duration::from_millis(5);
/// How long a server that is ready may take to connect to its source.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// A server that has applied nothing of its backlog for this long is asked whether it still replicates.
const STALL_TIME: Duration = Duration::from_millis(250);
/// A new server gets clients once its lag is this low, or after the time that follows.
const FIRST_LAG_MAX: Duration = Duration::from_millis(100);
const FIRST_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// What differs between the readers of both servers.
pub trait Replica: 'static {
    /// What messages call the server.
    const NAME: &str;
    /// What it expects of its source.
    const PROTOCOL: Protocol;
    /// The line of [`innodb_messages::maintenance::POSITION_FILE`] that has the position in the source's binlog.
    const POSITION_LINE: usize;
    /// Its records in the volume.
    type Redo: PageRedo;
    /// It as a writer.
    type Server: Server;

    /// Forwards its log, and returns the first errors.
    fn forward_log(log: ChildStderr) -> Vec<String>;

    /// Makes it replicate from a source on the loopback address. It blocks. From then on the library refuses to change replication.
    fn start(session: &Session, source: &SourceLogin) -> io::Result<()>;

    /// Whether both threads of replication work. It blocks.
    fn is_running(session: &Session) -> io::Result<bool>;
}

/// What a reader's server starts with.
pub struct Prepared<F> {
    /// When its start began.
    pub began: Instant,
    /// It lacks only the server's ID.
    pub command: Command,
    /// Its flushes go nowhere.
    pub library: Library<F>,
    /// The pages that it writes.
    pub pages: Arc<ChangedPages>,
    /// See [`follower_at`].
    pub follower: Follower,
    /// Those of the instance.
    pub renewals: Rc<RefCell<Renewals>>,
}

/// InnoDB's marks and the data directory at a reader's position. Fails unless the writer has a binlog for readers there.
pub fn origin<'a>(start: &ReaderStart<'a>) -> Result<(&'a [u8], Rc<RefCell<Directory>>), Ended> {
    if !has_binlog_for_readers(start.catalog) {
        return Err(Ended::Broken(
            "the writer has not enabled the binlog yet; if that lasts, its log says why".to_owned(),
        ));
    }
    let (ReaderOrigin::Writer(StartingPoint { state: marks, .. }) | ReaderOrigin::Storage { marks, .. }) = start.point;
    Ok((marks, Rc::new(RefCell::new(Directory::of_catalog(start.catalog)?))))
}

/// See the module.
pub struct Reader<R> {
    server: PhantomData<R>,
    shared: Rc<Shared>,
    follower: RefCell<Follower>,
    pages: Arc<ChangedPages>,
    renewals: Rc<RefCell<Renewals>>,
    resizer: Resizer,
    began: Instant,
    /// The position at which it reads the volume, and the end of the log that it has received.
    held: Lsn,
    received: Cell<Lsn>,
    has_sessions: Cell<bool>,
    ticked: Notify,
    /// Why it is being renewed, and the wait for its transactions.
    draining: OnceCell<(String, Task)>,
    comparing: Cell<Option<Task>>,
    report_difference: ReportDifference,
    _tasks: [Task; 2],
}

/// What the reader shares with its background task.
struct Shared {
    folder: PathBuf,
    process: RefCell<ServerProcess>,
    progress: Progress,
    source: OnceCell<Mutex<Source>>,
    replicates_since: OnceCell<Instant>,
    /// Why replication cannot continue.
    obstacle: OnceCell<String>,
    /// Why the server has to end at once.
    failure: OnceCell<io::Error>,
}

impl<R: Replica> Reader<R> {
    /// Starts the server.
    pub fn start<S, F: Flushes + 'static>(
        config: &Config<S>,
        start: ReaderStart<'_>,
        mut prepared: Prepared<F>,
    ) -> Result<Self, Ended> {
        let (folder, failed) = (config.folder(), |error| broken(&format!("start {}", R::NAME), &error));
        let listener = server_user::impersonate(|| listen(&folder.join(socket::CATCH_UP))).map_err(failed)?;
        let password = format!("{:032x}", u128::from_le_bytes(compute::system::random_bytes()?));
        prepared
            .command
            .arg(format!("--server-id={}", SERVER_ID_BASE + config.number()));
        let Library { changes, questions, .. } = prepared.library;
        let (held, writer) = (start.source.durable(), start.writer);
        let shared = Rc::new(Shared {
            process: RefCell::new(ServerProcess::start(prepared.command, &folder, R::forward_log).map_err(failed)?),
            folder,
            progress: Progress::starting_at(held),
            source: OnceCell::new(),
            replicates_since: OnceCell::new(),
            obstacle: OnceCell::new(),
            failure: OnceCell::new(),
        });
        let own = shared.clone();
        let background = Task::spawn(async move {
            let error = tokio::select! {
                Err(error) = discard(changes) => error,
                Err(error) = own.replicate::<R>(password) => error,
                () = own.progress.serve(listener, writer) => return,
            };
            own.failure.get_or_init(|| error);
        });
        Ok(Reader {
            server: PhantomData,
            shared,
            follower: RefCell::new(prepared.follower),
            pages: prepared.pages,
            renewals: prepared.renewals,
            resizer: Resizer::start(config),
            began: prepared.began,
            held,
            received: Cell::new(held),
            has_sessions: Cell::new(false),
            ticked: Notify::new(),
            draining: OnceCell::new(),
            comparing: Cell::new(None),
            report_difference: config.report_difference.clone(),
            _tasks: [background, questions],
        })
    }

    fn require_running(&self) -> Result<(), Ended> {
        let mut process = self.shared.process.borrow_mut();
        if let Some(how) = process
            .ended()
            .map_err(|error| broken(&format!("look at {}", R::NAME), &error))?
        {
            return Err(match how.code().filter(|_| self.shared.source.get().is_none()) {
                Some(_) => Ended::Refused(format!("{} does not start: {}", R::NAME, process.errors().join("\n"))),
                None => Ended::Broken(format!("{} ended ({how})", R::NAME)),
            });
        }
        match (self.shared.failure.get(), self.draining.get()) {
            (Some(error), _) => Err(broken("follow the writer", error)),
            (_, Some((why, task))) if task.is_finished() => Err(Ended::Renewed(why.clone())),
            _ => Ok(()),
        }
    }

    fn observe(&self, status: &InstanceStatus, since: Instant) -> Observation {
        Observation {
            start_time: since - self.began,
            uptime: since.elapsed(),
            hears_writer: status.hears_writer == Some(true),
            lag: Duration::from_millis(status.lag_ms.unwrap_or(0)),
            is_stuck: self.shared.obstacle.get().is_some(),
            changed_bytes: self.pages.bytes_count(),
            held_bytes: self.received.get().raw() - self.held.raw(),
        }
    }

    /// The endpoints send no further clients, and running transactions get a few seconds.
    fn begin_renewal(&self, cause: Cause, lag: Duration, status: &mut InstanceStatus) {
        let why = match cause {
            Cause::Lag => format!("it lags by {} ms", lag.as_millis()),
            Cause::Replication => self.shared.obstacle.get().cloned().unwrap_or_default(),
            Cause::Size => "too much has changed since its start".to_owned(),
            Cause::Age => "its position has reached the maximum age".to_owned(),
        };
        READER_RENEWALS.add(cause as usize, 1);
        (status.state, status.activity) = (InstanceState::Starting, format!("renewing: {why}"));
        let shared = self.shared.clone();
        let draining = Task::spawn(async move {
            let drained = timeout(2 * Drain::Finish.limit(), shared.ask(maintenance::drain)).await;
            if let Err(error) = drained.map_err(io::Error::from).flatten() {
                tracing::warn!(%error, "reader.drain: its transactions are rolled back");
            }
        });
        self.draining.get_or_init(|| (why, draining));
    }

    async fn relay(&self, source: &Mutex<Source>, start: Lsn, stretch: &Stretch) -> Result<(), String> {
        let send = async |events, lsn| {
            let sent = source.lock().await.send(events).await;
            let position = sent.map_err(|error| format!("the binlog cannot be relayed: {error}"));
            position.map(|position| self.shared.progress.note_sent(position, lsn))
        };
        let mut events = Vec::new();
        for record in stretch.records.values() {
            let record =
                VolumeRecord::decode::<R::Redo>(record).map_err(|error| format!("the log cannot be read: {error}"))?;
            let message = Follower::comparison_message(&record);
            self.follower.borrow_mut().take(record, &mut events)?;
            if let Some(message) = message {
                send(std::mem::take(&mut events), start).await?;
                self.compare(message).await;
            }
        }
        send(events, stretch.end).await
    }

    /// Passes a message of the comparison to the server. A reader that lags skips the round.
    async fn compare(&self, message: &[u8]) {
        let (shared, report, statement) = (
            self.shared.clone(),
            self.report_difference.clone(),
            comparison::statement(message),
        );
        let deliver = async move {
            match shared
                .ask(move |session| session.run(&[&statement]))
                .await
                .map_err(|error| error.to_string())
            {
                Ok(_) => {}
                Err(why) if why.starts_with(comparison::DIFFERENCE) => {
                    shared.obstacle.get_or_init(|| {
                        report(&why);
                        why
                    });
                }
                Err(why) => tracing::info!(why, "reader.compare: the round is skipped"),
            }
        };
        if !comparison::begins_round(message) {
            self.comparing.set(Some(Task::spawn(deliver)));
        } else if let Ok(Ok(())) = timeout(FIRST_LAG_MAX, self.shared.progress.drained()).await {
            deliver.await;
        }
    }
}

impl Shared {
    /// Starts replication when the server is ready, and notices when it stops.
    async fn replicate<R: Replica>(&self, password: String) -> io::Result<!> {
        let states = self.process.borrow().states();
        while states.next().await? != State::Ready {}
        // The port stays taken, so that the server cannot reconnect to another program.
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let login = SourceLogin {
            port: listener.local_addr()?.port(),
            password: password.clone(),
        };
        self.ask(move |session| R::start(session, &login)).await?;
        let source = timeout(CONNECT_TIMEOUT, Source::accept(&listener, R::PROTOCOL, &password)).await??;
        let position = AppliedPosition::open(&self.folder, R::POSITION_LINE)?;
        self.progress.position.get_or_init(|| position);
        self.source.get_or_init(|| Mutex::new(source));
        self.replicates_since.get_or_init(Instant::now);
        loop {
            let awaited = self.progress.awaited();
            if timeout(STALL_TIME, states.next()).await.ok().transpose()? == Some(State::Stopping) {
                return Err(io::Error::other(format!("{} was shut down", R::NAME)));
            }
            if awaited.is_some() && awaited == self.progress.awaited() && !self.ask(R::is_running).await? {
                self.obstacle
                    .get_or_init(|| format!("{} has stopped replicating", R::NAME));
            }
        }
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let session = Session::of(&self.folder);
        tokio::task::spawn_blocking(move || work(&session)).await?
    }
}

/// Keeps the names of the data directory up to date, and answers every sync at once.
async fn discard(mut changes: Changes<impl Flushes>) -> io::Result<!> {
    loop {
        // The library reads answers only while it waits for one, so an answer may find no room at first.
        let _ = timeout(STALL_TIME, changes.hear()).await;
        while changes.next_flush(0).map_err(io::Error::other)?.is_some() {}
        changes.report(Lsn::MAX);
    }
}

impl<R: Replica> Standby for Reader<R> {
    type Server = R::Server;
    type Promotion = !;

    /// The catalog stays as it is at the held position.
    fn changes(&self, _: &Records, _: &mut Catalog) -> Result<Vec<CatalogEntry>, Ended> {
        Ok(Vec::new())
    }

    async fn replay(&self, stretch: Stretch) -> Result<(), Ended> {
        let start = self.received.replace(stretch.end);
        let source = loop {
            match self.shared.source.get() {
                Some(source) => break source,
                None => sleep(START_POLL).await,
            }
        };
        if let Err(why) = self.relay(source, start, &stretch).await {
            self.shared.obstacle.get_or_init(|| why);
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    fn tick(&self, status: &mut InstanceStatus) -> Result<Lsn, Ended> {
        self.require_running()?;
        status.postmaster_pid = Some(self.shared.process.borrow().pid());
        status.changed_bytes = Some(self.pages.bytes_count());
        self.resizer.report(status);
        self.has_sessions.set(0 < status.backends);
        let applied = self
            .shared
            .progress
            .refresh()
            .map_err(|error| broken("read the replica's position", &error))?;
        if let Some(since) = self
            .shared
            .replicates_since
            .get()
            .filter(|_| self.draining.get().is_none())
        {
            let seen = self.observe(status, *since);
            let is_current =
                seen.lag <= FIRST_LAG_MAX || applied == self.received.get() || FIRST_CATCH_UP_TIMEOUT < seen.uptime;
            if let Some(cause) = self.renewals.borrow_mut().step(seen) {
                self.begin_renewal(cause, seen.lag, status);
            } else if is_current
                && std::mem::replace(&mut status.state, InstanceState::Available) != InstanceState::Available
            {
                tracing::info!(took = ?self.began.elapsed(), "reader.available");
            }
        }
        self.ticked.notify_one();
        Ok(applied)
    }

    async fn progress(&self) -> ReplayProgress {
        self.ticked.notified().await;
        ReplayProgress {
            replayed: self.shared.progress.applied(),
            feedback: None,
        }
    }

    /// No commit waits for a reader.
    fn awaited(&self) -> Lsn {
        Lsn::ZERO
    }

    fn has_sessions(&self) -> bool {
        self.has_sessions.get()
    }

    /// No statement on the writer asks for this. `borealis reload` reaches each instance directly.
    fn reload(&self) -> Result<(), Ended> {
        Ok(())
    }

    fn first_flush(&self, _: &RecoveredVolume) -> Result<(!, FlushParts), Ended> {
        Err(Ended::Broken("a reader's pages are not those of the volume".to_owned()))
    }

    async fn promote(&self, never: &!, _: SharedCatalog, _: Rc<PageSource>) -> Result<(), Ended> {
        match *never {}
    }

    fn into_server(self, never: !, _: SharedCatalog) -> R::Server {
        match never {}
    }

    async fn end(self) -> Result<(), Ended> {
        self.shared
            .process
            .borrow_mut()
            .kill()
            .map(drop)
            .map_err(|error| broken(&format!("kill {}", R::NAME), &error))
    }
}
