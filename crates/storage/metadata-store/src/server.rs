//! The control process: the store behind a unix socket.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::cluster::Cluster;
use crate::config::ControlConfig;
use crate::error::StoreError;
use crate::file::RedbStore;
use crate::kv::Store;
use crate::message::{ControlAnswer, ControlRequest, WAIT_MAX};
use crate::metrics::{CONNECTIONS, CONTROL, FAILURES};
use crate::registry::{PASSED_MAX, Registry};
use crate::{descriptors, requests, sampling};

/// The longest request. The largest has two descriptors, which take about 20 MB each for a volume of 128 TiB, and twice
/// that if every group is changing its members.
const LINE_BYTES_MAX: u64 = 128 << 20;
/// How many connections can wait for a change without counting towards the limit of connections.
const WAITING_MAX: usize = 256;

/// What bounds the connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Served at once. Beyond it the next ones wait in the socket's backlog until one ends.
    pub(crate) connections_max: usize,
    /// How long one may take to ask something, or to take its answer, before it is closed: nobody holds a place for nothing.
    pub(crate) silence_max: Duration,
}

/// Connections at once.
pub const CONNECTIONS_MAX: usize = 32;
/// How long one of them may be silent.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits {
    connections_max: CONNECTIONS_MAX,
    silence_max: SILENCE_MAX,
};

/// Why the control process could not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Its store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Its socket cannot be made.
    #[error("{socket}: {error}")]
    Socket {
        /// The socket.
        socket: String,
        /// What the operating system says.
        error: std::io::Error,
    },
}

/// What all connections share.
struct State {
    store: RedbStore,
    registry: RefCell<Registry>,
    /// Changes with every commit.
    last_commit: watch::Sender<u64>,
    waiting_places: Arc<Semaphore>,
}

/// Serves the store in `file` on `socket`, and its metrics on their address, until `stop` says so.
pub async fn run(
    file: &Path,
    socket: &Path,
    config: ControlConfig,
    metrics: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Result<(), ServeError> {
    serve(file, socket, config, metrics, stop, LIMITS).await
}

pub(crate) async fn serve(
    file: &Path,
    socket: &Path,
    config: ControlConfig,
    metrics_address: Option<SocketAddr>,
    mut stop: watch::Receiver<bool>,
    limits: Limits,
) -> Result<(), ServeError> {
    let store = RedbStore::open(file)?;
    if let Some(writer) = Cluster::main(&store).correct_writer(&config.instances)? {
        tracing::info!(name = %writer.name, address = %writer.address, "writer.set: its address has changed");
    }
    descriptors::collect(&store)?;
    let state = Rc::new(State {
        last_commit: watch::Sender::new(store.last_commit()),
        store,
        registry: RefCell::new(Registry::new(config)),
        waiting_places: Arc::new(Semaphore::new(WAITING_MAX)),
    });
    let failed = |error| ServeError::Socket {
        socket: socket.display().to_string(),
        error,
    };
    match std::fs::remove_file(socket) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    let listener = UnixListener::bind(socket).map_err(failed)?;
    tracing::info!(socket = %socket.display(), "control.start");
    let local = tokio::task::LocalSet::new();
    let serving = local.run_until(async {
        let places = Arc::new(Semaphore::new(limits.connections_max));
        loop {
            let place = places.clone().acquire_owned().await.expect("it is never closed");
            match listener.accept().await {
                Ok((stream, _)) => {
                    let state = state.clone();
                    tokio::task::spawn_local(async move {
                        let _counted = CONNECTIONS.hold();
                        if let Err(error) = converse(stream, &state, place, limits.silence_max).await {
                            tracing::debug!(%error, "control.disconnect");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "control.accept");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    });
    let measured = telemetry::metrics::serve(metrics_address, CONTROL, |scrape| {
        sampling::look_up(&state.store, &state.registry.borrow(), scrape)
    });
    tokio::select! {
        () = serving => Ok(()),
        () = pass(&state) => Ok(()),
        never = measured => match never {},
        _ = stop.wait_for(|stop| *stop) => Ok(()),
    }
}

/// Tells the registry that time passes.
async fn pass(state: &State) {
    let mut before = Instant::now();
    loop {
        tokio::time::sleep(PASSED_MAX / 2).await;
        state.registry.borrow_mut().pass(before.elapsed());
        before = Instant::now();
    }
}

async fn converse(
    stream: UnixStream,
    state: &State,
    mut place: OwnedSemaphorePermit,
    silence_max: Duration,
) -> std::io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut reader = BufReader::new(tokio::io::AsyncReadExt::take(reader, LINE_BYTES_MAX));
    loop {
        let mut line = String::new();
        reader.get_mut().set_limit(LINE_BYTES_MAX);
        if timeout(silence_max, reader.read_line(&mut line)).await?? == 0 {
            return Ok(());
        }
        let answer = match serde_json::from_str::<ControlRequest>(&line) {
            Ok(request) => state.answer(request, &mut place).await,
            Err(error) => {
                FAILURES.increment();
                ControlAnswer::Failed(format!("the request cannot be understood: {error}"))
            }
        };
        let mut text = serde_json::to_vec(&answer)?;
        text.push(b'\n');
        timeout(silence_max, writer.write_all(&text)).await??;
    }
}

impl State {
    async fn answer(&self, request: ControlRequest, place: &mut OwnedSemaphorePermit) -> ControlAnswer {
        let wait = match &request {
            ControlRequest::Wait { prefix, after, timeout } => Some((prefix.clone(), *after, *timeout)),
            _ => None,
        };
        let answer = requests::answer(&self.store, &mut self.registry.borrow_mut(), request);
        let last_commit = self.store.last_commit();
        self.last_commit
            .send_if_modified(|known| std::mem::replace(known, last_commit) != last_commit);
        match (answer, wait) {
            (ControlAnswer::Changed(false), Some((prefix, after, timeout))) => {
                // Waiting connections must not keep heartbeats and failovers out.
                if let Ok(waiting_place) = self.waiting_places.clone().try_acquire_owned() {
                    *place = waiting_place;
                }
                let changed = self.next_change(&prefix, after, timeout.min(WAIT_MAX)).await;
                changed.map_or_else(|error| requests::failure(&error), ControlAnswer::Changed)
            }
            (answer, _) => answer,
        }
    }

    /// Waits for a later commit that changes a key under `prefix`.
    async fn next_change(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        let (deadline, mut commits) = (Instant::now() + timeout, self.last_commit.subscribe());
        while timeout_at(deadline, commits.changed()).await.is_ok() {
            if self.store.wait(prefix, after, Duration::ZERO)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
