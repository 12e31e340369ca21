//! The page broker: one for the server, asked by every backend over a Unix socket.
//!
//! The main thread only greets a backend, and passes its connection to a read thread. All threads share the pages that were read ahead.

mod connection;

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use local_requests::{accept, listen};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use units::Lsn;
use wire_format::broker::BROKER_VERSION;
use wire_format::scan::SCAN_GREETING;

use crate::config::{Limits, SCANS_MAX};
use crate::metrics::{BACKENDS, BACKENDS_REFUSED, READ_AHEAD_HITS};
use crate::pages::{PageSource, ReadState};
use crate::read_ahead::ReadAhead;
use crate::read_threads::{ReadThread, ReadThreads};
use crate::remote::Remote;
use crate::socket::QuietStream;
use crate::system::locked;
use crate::task::Task;
use crate::topology::Topology;
use connection::Connection;

/// The page broker of one server.
pub struct Broker {
    states: Mutex<States>,
    topology: Remote<Topology>,
    ahead: Mutex<ReadAhead>,
    arrived: Notify,
    record_end: Box<dyn Fn(Lsn) -> Lsn + Send + Sync>,
    pages_read_ahead: AtomicU64,
}

struct States {
    current: Arc<ReadState>,
    /// Of a reader that is being promoted: where its replay ends, and the state of its own epoch.
    next: Option<(Lsn, Arc<ReadState>)>,
}

impl Broker {
    /// Listens on `socket`, and serves backends from `source` until the task is dropped. `record_end` gives the end of the last log
    /// record that a backend means by an LSN.
    pub fn start(
        socket: &Path,
        source: &PageSource,
        topology: Rc<Topology>,
        limits: &Limits,
        record_end: impl Fn(Lsn) -> Lsn + Send + Sync + 'static,
    ) -> io::Result<(Arc<Broker>, Task)> {
        let listener = server_user::impersonate(|| listen(socket))?;
        let (remote, jobs) = Remote::channel();
        let broker = Broker::new(source, remote, limits.readahead_pages_max, record_end);
        let backends_max = limits.backends_max.min(Semaphore::MAX_PERMITS - SCANS_MAX);
        let reception = Rc::new(Reception {
            broker: broker.clone(),
            threads: RefCell::new(ReadThreads::start(source)?),
            connections: Arc::new(Semaphore::new(backends_max + SCANS_MAX)),
            backends: Arc::new(Semaphore::new(backends_max)),
        });
        let serving = Task::spawn(async move {
            tokio::join!(reception.serve(listener), jobs.run(topology));
        });
        Ok((broker, serving))
    }

    fn new(
        source: &PageSource,
        topology: Remote<Topology>,
        readahead_pages_max: usize,
        record_end: impl Fn(Lsn) -> Lsn + Send + Sync + 'static,
    ) -> Arc<Broker> {
        Arc::new(Broker {
            states: Mutex::new(States {
                current: source.state().clone(),
                next: None,
            }),
            topology,
            ahead: Mutex::new(ReadAhead::new(readahead_pages_max)),
            arrived: Notify::new(),
            record_end: Box::new(record_end),
            pages_read_ahead: AtomicU64::new(0),
        })
    }

    /// Answers from `source` once the server asks for a size as of `end`: it has replayed all log then, and written none.
    pub fn change_over_at(&self, end: Lsn, source: &PageSource) {
        locked(&self.states).next = Some((end, source.state().clone()));
    }

    /// How many pages backends have got that were read ahead.
    pub fn pages_read_ahead(&self) -> u64 {
        self.pages_read_ahead.load(Ordering::Relaxed)
    }

    fn count_hits(&self, count: u64) {
        self.pages_read_ahead.fetch_add(count, Ordering::Relaxed);
        READ_AHEAD_HITS.add(count);
    }

    fn state(&self) -> Arc<ReadState> {
        locked(&self.states).current.clone()
    }

    /// The state for a question about a size as of `needed`.
    fn state_as_of(&self, needed: Lsn) -> Arc<ReadState> {
        let mut states = locked(&self.states);
        if let Some((_, next)) = states.next.take_if(|(end, _)| *end <= needed) {
            states.current = next;
        }
        states.current.clone()
    }
}

/// The main thread's part.
struct Reception {
    broker: Arc<Broker>,
    threads: RefCell<ReadThreads>,
    /// Of backends and of parallel scans together.
    connections: Arc<Semaphore>,
    backends: Arc<Semaphore>,
}

fn admit(places: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let place = places.clone().try_acquire_owned().ok();
    if place.is_none() {
        BACKENDS_REFUSED.increment();
        tracing::warn!("broker.refuse: more backends than `backends_max`");
    }
    place
}

fn log_end(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        tracing::debug!(%error, "broker.disconnect");
    }
}

impl Reception {
    async fn serve(self: Rc<Reception>, listener: UnixListener) {
        let mut greetings = JoinSet::new();
        loop {
            let (stream, reception) = (accept(|| listener.accept()).await.0, self.clone());
            while greetings.try_join_next().is_some() {}
            if let Some(place) = admit(&self.connections) {
                greetings.spawn_local(async move { log_end(reception.greet(stream, place).await) });
            }
        }
    }

    async fn greet(&self, mut stream: UnixStream, place: OwnedSemaphorePermit) -> io::Result<()> {
        let mut hello = [0; 8];
        stream.read_exact(&mut hello).await?;
        let version = u32::from_le_bytes([hello[0], hello[1], hello[2], hello[3]]);
        let is_scan = version == SCAN_GREETING;
        let backend_place = if is_scan { None } else { admit(&self.backends) };
        if !is_scan && backend_place.is_none() {
            return Ok(());
        }
        let answer = [BROKER_VERSION, std::process::id()].map(u32::to_le_bytes);
        stream.write_all(answer.as_flattened()).await?;
        if !is_scan && version != BROKER_VERSION {
            tracing::error!(
                theirs = version,
                ours = BROKER_VERSION,
                "broker.refuse: library of another version"
            );
            return Ok(());
        }
        let (stream, broker) = (stream.into_std()?, self.broker.clone());
        let work = async move |thread: Rc<ReadThread>| {
            let _held = (BACKENDS.hold(), place, backend_place);
            let serving = async {
                let stream = QuietStream::from_std(stream)?;
                let locate = |needed| (thread.source(&broker.state()), (broker.record_end)(needed));
                match is_scan {
                    true => thread.relay.serve(stream, locate).await,
                    false => Connection { broker, thread }.serve(stream).await,
                }
            };
            log_end(serving.await);
        };
        match is_scan {
            true => self.threads.borrow().first().spawn(work),
            false => self.threads.borrow_mut().serve(work),
        }
    }
}
