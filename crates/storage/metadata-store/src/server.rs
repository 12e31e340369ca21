//! The control process: the store behind a unix socket.

use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::config::ControlConfig;
use crate::descriptors;
use crate::error::StoreError;
use crate::message::{ControlAnswer, ControlRequest, LINE_BYTES_MAX};
use crate::metrics::{CONNECTIONS, CONTROL, FAILURES};
use crate::registry::{PASSED_MAX, Registry};
use crate::replication::files::Files;
use crate::replication::host::{Host, Topology};
use crate::replication::{maintenance, snapshots};
use crate::routing::Router;

/// How many connections can wait for a change, or come from other hosts, without counting towards the limit of connections.
const WAITING_MAX: usize = 512;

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
    #[error(transparent)]
    Socket(std::io::Error),
    /// The list of hosts cannot be read.
    #[error("{0}")]
    Topology(std::io::Error),
}

/// The host on which a control process runs.
pub struct Site {
    /// Its files.
    pub files: Files,
    /// Reads the current list of hosts; `None` means a single host.
    pub topology: Box<dyn Fn() -> std::io::Result<Option<Topology>>>,
}

impl Site {
    /// A host that stays alone, with its store in this file.
    pub fn single(file: &Path) -> Site {
        Site {
            files: Files {
                redb: file.to_owned(),
                etcd: file.with_file_name("etcd"),
            },
            topology: Box::new(|| Ok(None)),
        }
    }
}

/// What all connections share.
struct State {
    router: Router,
    waiting_places: Arc<Semaphore>,
}

/// Serves the store on `socket`, and its metrics on their address, until `stop` says so.
pub async fn run(
    site: Site,
    socket: &Path,
    config: ControlConfig,
    metrics: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Result<(), ServeError> {
    serve(site, socket, config, metrics, stop, LIMITS).await
}

fn open(site: &Site, config: ControlConfig) -> Result<Router, ServeError> {
    let topology = (site.topology)().map_err(ServeError::Topology)?;
    // With several hosts, only the writer itself knows its address.
    let is_alone = topology.is_none();
    let host = Host::open(site.files.clone(), topology)?;
    let prepared = host.with_file(|store| {
        if is_alone && let Some(writer) = Cluster::main(store).correct_writer(&config.instances)? {
            tracing::info!(name = %writer.name, address = %writer.address, "writer.set: its address has changed");
        }
        descriptors::collect(store)
    });
    prepared.transpose()?;
    Ok(Router::new(host, Registry::new(config)))
}

pub(crate) async fn serve(
    site: Site,
    socket: &Path,
    config: ControlConfig,
    metrics_address: Option<SocketAddr>,
    mut stop: watch::Receiver<bool>,
    limits: Limits,
) -> Result<(), ServeError> {
    let state = Rc::new(State {
        router: open(&site, config)?,
        waiting_places: Arc::new(Semaphore::new(WAITING_MAX)),
    });
    let listener = local_requests::listen(socket).map_err(ServeError::Socket)?;
    tracing::info!(socket = %socket.display(), "control.start");
    let local = tokio::task::LocalSet::new();
    let serving = async {
        let places = Arc::new(Semaphore::new(limits.connections_max));
        loop {
            let place = places.clone().acquire_owned().await.expect("it is never closed");
            let (stream, _) = local_requests::accept(|| listener.accept()).await;
            let state = state.clone();
            tokio::task::spawn_local(async move {
                let _counted = CONNECTIONS.hold();
                if let Err(error) = converse(stream, &state, place, limits.silence_max).await {
                    tracing::debug!(%error, "control.disconnect");
                }
            });
        }
    };
    let measured = telemetry::metrics::serve(metrics_address, CONTROL, |scrape| state.router.sample(scrape));
    tokio::select! {
        _ = local.run_until(async { tokio::join!(serving, pass(&state.router, &site, socket)) }) => Ok(()),
        never = measured => match never {},
        _ = stop.wait_for(|stop| *stop) => Ok(()),
    }
}

/// Advances the registry's clock and follows the list of hosts. A single host starts no thread.
async fn pass(router: &Router, site: &Site, socket: &Path) {
    let (mut before, mut threads) = (Instant::now(), None);
    loop {
        match (site.topology)() {
            Ok(None) => {}
            Ok(Some(topology)) => {
                router.set_topology(topology);
                router.wake_if_sealed();
                let threads = threads.get_or_insert_with(|| start_threads(&router.host, socket));
                assert!(!threads.iter().any(JoinHandle::is_finished), "a thread has panicked");
            }
            Err(error) => tracing::warn!(%error, "hosts.read"),
        }
        tokio::time::sleep(PASSED_MAX / 2).await;
        router.registry.pass(before.elapsed());
        before = Instant::now();
    }
}

fn start_threads(host: &Arc<Host>, socket: &Path) -> [JoinHandle<()>; 2] {
    let (maintained, saved, socket) = (Arc::downgrade(host), Arc::downgrade(host), socket.to_owned());
    [
        std::thread::spawn(move || maintenance::run(&maintained)),
        std::thread::spawn(move || snapshots::run(&saved, &socket)),
    ]
}

async fn converse(
    stream: UnixStream,
    state: &State,
    mut place: OwnedSemaphorePermit,
    silence_max: Duration,
) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let line =
            match local_requests::receive_line(&mut stream, local_requests::Limits::new(LINE_BYTES_MAX, silence_max))
                .await
            {
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(()),
                line => line?,
            };
        let answer = match serde_json::from_slice::<ControlRequest>(&line) {
            Ok(request) => state.answer(request, &mut place).await,
            Err(error) => {
                FAILURES.increment();
                ControlAnswer::Failed(format!("the request cannot be understood: {error}"))
            }
        };
        local_requests::send(&mut stream, &answer, silence_max).await?;
    }
}

impl State {
    async fn answer(&self, request: ControlRequest, place: &mut OwnedSemaphorePermit) -> ControlAnswer {
        // Long-lived connections must not keep heartbeats and failovers out.
        if matches!(
            request.innermost(),
            ControlRequest::Wait { .. } | ControlRequest::Host(_)
        ) && let Ok(waiting_place) = self.waiting_places.clone().try_acquire_owned()
        {
            *place = waiting_place;
        }
        self.router.answer(request).await
    }
}
