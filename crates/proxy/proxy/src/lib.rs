//! The cluster endpoint: a stable address in front of the current writer.
//!
//! A client that connects while no writer answers is held until one does. The proxy reads only the first messages, so the TLS
//! handshake and the authentication are between the client and the server. An authenticated client's socket is attached to its
//! backend, and its traffic then bypasses the proxy. When that backend ends, or other clients wait for it, the client gets another
//! one. A client with TLS 1.2 stays with its backend, and is disconnected when that ends. Sessions of MariaDB and MySQL survive
//! their server too, but are not pooled (`client/mysql.rs`).
//!
//! While the control process is down, the proxy uses the last known writer, even across its own restart.
//!
//! A client whose instance is on another host, or in another region, is forwarded to the proxy there (`hosts.rs`).

mod access;
mod awake;
mod backend;
mod boxed;
mod client;
mod connection_ids;
mod doorway;
mod handover;
mod hosts;
mod lock;
mod logins;
pub mod metrics;
mod mysql_file;
mod origin;
mod orphans;
mod passage;
mod polling;
mod pool;
mod pooled_session;
mod postmaster;
mod rebalancing;
mod refusals;
mod sessions;
mod shared_state_file;
mod shutdown;
mod slots;
mod spread;
mod startup;
mod writer;

pub use access::{Access, Admission, ListenError, is_private};
pub use client::Protocol;
pub use connection_ids::ConnectionIds;
pub use hosts::keeper;
pub use hosts::link::Stream;
pub use hosts::peers::{Dialling, Incoming, Network};
pub use hosts::regions::Regions;
pub use hosts::topology::Topology;
pub use login_messages::LoginRules;
pub use polling::{Activity, Polling};
pub use rebalancing::Rebalancing;
pub use sessions::{ClientSession, Selection, Termination};
pub use spread::Members;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use metadata_store::Client;
use pg_session::PinReason;
use serde::{Deserialize, Serialize};
use supervision::Daemon;
use telemetry::metrics::Scrape;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::spread::Spread;
use access::Listeners;
use client::Endpoint;
use handover::Handovers;
use hosts::health;
use hosts::peers::{Arrival, Peers};
use logins::Logins;
use metrics::{ACCEPTED, OPEN, PINNED, PROXY, READY, Reason, SILENT_PEERS};
use pool::Pools;
use postmaster::Postmasters;
use rebalancing::Balancers;
use sessions::Sessions;
use shutdown::Shutdown;
use slots::Limits;
use startup::StartupError;
use writer::{across_regions, follow_writer, remembered};

/// The pause after another program had the port of an additional endpoint.
const LISTEN_PAUSE: Duration = Duration::from_secs(5);
/// Connections beyond `connections_max` that wait to be told so; any more are closed without a word.
const REFUSALS_MAX: usize = 100;
/// An endpoint logs at most one address that is not allowed in this time.
const REFUSAL_LOG_PAUSE: Duration = Duration::from_secs(1);

/// The proxy's configuration: its settings, read from `DIR/config/proxy.json`, and beside them what follows from the cluster's
/// directory and is never written to the file. Unknown keys are refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProxyConfig {
    /// Where clients connect. Not a setting.
    #[serde(default, skip_serializing)]
    pub listen: String,
    /// Remote access. Not a setting.
    #[serde(skip)]
    pub access: Arc<Access>,
    /// The rate of the periodic tasks. Not a setting.
    #[serde(skip)]
    pub polling: Polling,
    /// Which of several writers the cluster endpoint leads to. Not a setting.
    #[serde(skip)]
    pub leading_writer: Option<watch::Sender<Option<metadata_store::message::Instance>>>,
    /// Whether the writer of a single host does not answer or cannot commit. Not a setting.
    #[serde(skip)]
    pub is_writer_blocked: watch::Sender<bool>,
    /// Socket of the control process. Not a setting.
    #[serde(default, skip_serializing)]
    pub control_socket: PathBuf,
    /// What the control process knows a further cluster by. Not a setting.
    #[serde(skip)]
    pub cluster_key: Option<String>,
    /// The folder of the instances, by whose files the writer's PostgreSQL is known. Not a setting.
    #[serde(skip)]
    pub instances: PathBuf,
    /// Notified while a client is held, so that a paused cluster resumes. Not a setting.
    #[serde(skip)]
    pub demand: Arc<Notify>,
    /// What clients speak. Not a setting.
    #[serde(skip)]
    pub protocol: Protocol,
    /// The source of MariaDB's connection IDs. Not a setting.
    #[serde(skip)]
    pub connection_ids: Arc<ConnectionIds>,
    /// Connections at once.
    #[serde(default = "default_connections")]
    pub connections_max: usize,
    /// How long a client is held while there is no writer, in milliseconds.
    #[serde(default = "default_hold")]
    pub hold_ms_max: u64,
    /// Whether sessions share backends. If not, a login beyond the limits is refused; sessions still survive a failover.
    #[serde(default = "default_pooling")]
    pub pooling: bool,
    /// Backends of one instance; without it, as many as its `max_connections` leaves.
    #[serde(default)]
    pub backends_max: Option<NonZeroUsize>,
    /// Those of them that one role may have.
    #[serde(default)]
    pub role_backends_max: Option<NonZeroUsize>,
    /// Those of them that one database may have.
    #[serde(default)]
    pub database_backends_max: Option<NonZeroUsize>,
    /// How long a client waits for a backend, in milliseconds.
    #[serde(default = "default_wait")]
    pub wait_ms_max: u64,
    /// How long a backend stays without a client, in milliseconds. `DROP DATABASE` waits 5 s for backends to end.
    #[serde(default = "default_idle")]
    pub idle_ms_max: u64,
    /// Whether a client gets another backend after every transaction. That is slow, and shows what a program would notice of pooling.
    #[serde(default)]
    pub moves_always: bool,
    /// Whether the reader endpoint leads to the writer while no reader is available; otherwise it holds its clients.
    #[serde(default = "default_falls_back")]
    pub readers_fall_back: bool,
    /// Where the proxy writes down who the writer is, for a start without the control process.
    #[serde(default)]
    pub writer_file: Option<PathBuf>,
    /// Where the writer's backends ask for their clients' sockets; without it everything passes through the proxy.
    #[serde(default)]
    pub handover_socket: Option<PathBuf>,
    /// The port of the HTTP checks `/ready` and `/writer`; 0 turns them off. Without it only the main cluster serves them, on port 5481,
    /// once it spans hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_port: Option<u16>,
}

fn default_connections() -> usize {
    20_000
}

fn default_pooling() -> bool {
    true
}

fn default_wait() -> u64 {
    120_000
}

fn default_idle() -> u64 {
    3_000
}

fn default_falls_back() -> bool {
    true
}

fn default_hold() -> u64 {
    30_000
}

/// Serves the cluster endpoint and the `additional` ones, and its metrics on their address, until `stop` says so.
pub fn run(
    config: ProxyConfig,
    additional: watch::Receiver<Vec<Members>>,
    network: Network,
    incoming: mpsc::Receiver<Incoming>,
    metrics: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Daemon<ListenError> {
    Box::pin(serve(config, additional, network, incoming, metrics, stop))
}

async fn serve(
    config: ProxyConfig,
    additional: watch::Receiver<Vec<Members>>,
    network: Network,
    incoming: mpsc::Receiver<Incoming>,
    metrics: Option<SocketAddr>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), ListenError> {
    let mut listener = Listeners::bind(&config.listen, &config.access)?;
    listener.has_aliases = true;
    tracing::info!(address = %config.listen, "proxy.start");
    let (told, designated) = watch::channel(config.writer_file.as_deref().and_then(remembered));
    let writer = across_regions(designated, network.regions.clone());
    let control = Client::new(&config.control_socket).of_cluster(config.cluster_key.clone());
    let asking = Arc::<Notify>::default();
    let is_main = config.cluster_key.is_none();
    let peers = Peers::new(network, writer.clone(), listener.port);
    let shutdown = Shutdown::new(config.cluster_key.unwrap_or_default());
    let monitoring = tokio::spawn(peers.clone().monitor());
    let answering = tokio::spawn(peers.clone().serve(incoming));
    let collecting = tokio::spawn(orphans::collect_from_keeper(
        peers.clone(),
        config.access.clone(),
        shutdown.clone(),
    ));
    if config.protocol == Protocol::Mysql {
        tokio::spawn(orphans::collect_from_servers(
            config.instances.clone(),
            peers.clone(),
            config.access.clone(),
        ));
    }
    let checking = tokio::spawn(health::serve(
        config.health_port,
        is_main,
        config.access.clone(),
        peers.clone(),
        config.is_writer_blocked.subscribe(),
    ));
    let following = tokio::spawn(follow_writer(
        control,
        config.leading_writer,
        told,
        config.writer_file,
        asking.clone(),
        peers.clone(),
        config.polling.clone(),
    ));
    let handovers = Arc::new(Handovers::new(config.access.clone()));
    let at_most = |limit: Option<NonZeroUsize>| limit.map_or(usize::MAX, NonZeroUsize::get);
    let limits = Limits {
        all: at_most(config.backends_max),
        reserve: 0,
        of_role: at_most(config.role_backends_max),
        of_database: at_most(config.database_backends_max),
        moves_always: config.moves_always,
    };
    let pools = Arc::new(Pools::new(limits).with_pooling(config.pooling));
    let retiring = tokio::spawn(
        pools
            .clone()
            .retire_after(Duration::from_millis(config.idle_ms_max), config.polling),
    );
    let pools = config.handover_socket.as_ref().map(|_| pools);
    let handing = tokio::spawn(hand_over(handovers.clone(), config.handover_socket));
    let logins = Logins::new(config.connections_max);
    let serve = |listener: Listeners, spread| {
        let endpoint = Endpoint {
            protocol: config.protocol,
            port: listener.port,
            peers: peers.clone(),
            shutdown: shutdown.clone(),
            writer: writer.clone(),
            spread,
            postmasters: Postmasters::new(config.instances.clone()),
            handovers: handovers.clone(),
            pools: pools.clone(),
            wait: Duration::from_millis(config.wait_ms_max),
            asking: asking.clone(),
            demand: config.demand.clone(),
            hold: Duration::from_millis(config.hold_ms_max),
            encrypts: AtomicBool::new(false),
            declines_until: Default::default(),
            access: config.access.clone(),
            is_of_db_proxy: config.access.rules(listener.port).is_some(),
            logins: logins.clone(),
            connection_ids: config.connection_ids.clone(),
            doorway: Default::default(),
            line: Default::default(),
        };
        serve_endpoint(listener, Arc::new(endpoint), config.connections_max, config.pooling)
    };
    let balancers = Balancers::default();
    tokio::select! {
        () = serve(listener, None) => {}
        () = serve_additional(additional, &config.access, &balancers, &serve) => {}
        never = telemetry::metrics::serve(metrics, PROXY, |scrape| sample(config.protocol, &handovers.pooled_sessions, &peers, &balancers, scrape)) => match never {},
        _ = stop.wait_for(|stop| *stop) => {}
    }
    checking.abort();
    if peers.have_keeper() {
        shutdown.drain().await;
    }
    [following, handing, retiring, monitoring, answering, collecting]
        .iter()
        .for_each(JoinHandle::abort);
    Ok(())
}

fn sample(protocol: Protocol, pooled_sessions: &Sessions, peers: &Peers, balancers: &Balancers, scrape: &mut Scrape) {
    balancers.sample(scrape);
    scrape.set(&READY, &[], u64::from(*peers.is_public.borrow()));
    scrape.set(&SILENT_PEERS, &[], peers.silent_count() as u64);
    let pins = pooled_sessions.pins();
    let names: &[&str] = match protocol {
        Protocol::Postgresql => &PinReason::NAMES,
        Protocol::Mysql => &innodb_session::PinReason::NAMES,
    };
    for &name in names {
        let pinned = pins.iter().filter(|pin| **pin == name);
        scrape.set(&PINNED, &[name], pinned.count() as u64);
    }
}

/// Listens for each additional endpoint as long as there is one. Clients that it has let in stay when it goes.
async fn serve_additional<F: Future<Output = ()> + Send + 'static>(
    mut additional: watch::Receiver<Vec<Members>>,
    access: &Access,
    balancers: &Balancers,
    serve: impl Fn(Listeners, Option<Spread>) -> F,
) {
    let (mut tasks, mut listening) = (JoinSet::new(), HashMap::<String, AbortHandle>::new());
    loop {
        let wanted: HashMap<String, bool> = additional
            .borrow_and_update()
            .iter()
            .map(|members| (members.listen.clone(), members.follows_writer))
            .collect();
        listening
            .extract_if(|address, _| !wanted.contains_key(address))
            .for_each(|(_, task)| task.abort());
        let wanted_count = wanted.len();
        for (address, follows_writer) in wanted {
            let Entry::Vacant(entry) = listening.entry(address.clone()) else {
                continue;
            };
            match Listeners::bind(&address, access) {
                Ok(listener) => {
                    let spread = (!follows_writer)
                        .then(|| Spread::new(address, additional.clone(), balancers.add(listener.port)));
                    entry.insert(tasks.spawn(serve(listener, spread)));
                }
                Err(error) => tracing::error!(address, %error, "proxy.listen"),
            }
        }
        tokio::select! {
            Ok(()) = additional.changed() => {}
            Some(_) = tasks.join_next() => {}
            () = tokio::time::sleep(LISTEN_PAUSE), if listening.len() < wanted_count => {}
            // There is no additional endpoint, and none can be added. The writer's endpoint continues.
            else => std::future::pending().await,
        }
    }
}

async fn serve_endpoint(listener: Listeners, endpoint: Arc<Endpoint>, connections_max: usize, is_pooling: bool) {
    let rebalancing = async {
        // Without pooling, another instance may have no backend left for a session.
        if let Some(spread) = endpoint.spread.as_ref().filter(|_| is_pooling) {
            spread.rebalance().await;
        }
    };
    tokio::join!(accept_clients(listener, endpoint.clone(), connections_max), rebalancing);
}

async fn accept_clients(mut listener: Listeners, endpoint: Arc<Endpoint>, connections_max: usize) {
    let places = Arc::new(Semaphore::new(connections_max));
    let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
    // Addresses that are not allowed take nothing that allowed clients need.
    let (not_allowed, mut next_log) = (Arc::new(Semaphore::new(REFUSALS_MAX)), Instant::now());
    let mut rejoining = endpoint.handovers.rejoining(listener.port);
    let (mut arrivals, mut is_public) = (
        endpoint.peers.arrivals(listener.port),
        endpoint.peers.is_public.subscribe(),
    );
    let (mut admission, mut bind_at) = (endpoint.access.admission.subscribe(), Some(Instant::now()));
    loop {
        // A refused connection makes every driver try its next host, which an error message does not.
        if bind_at.is_some_and(|at| at <= Instant::now()) {
            let bound = listener.set_public(&endpoint.access, *is_public.borrow_and_update());
            let bound = bound.inspect_err(|error| tracing::error!(port = listener.port, %error, "proxy.listen"));
            bind_at = bound.is_err().then(|| Instant::now() + LISTEN_PAUSE);
        }
        let (stream, address) = tokio::select! {
            Ok(()) = is_public.changed() => { bind_at = Some(Instant::now()); continue }
            Ok(()) = admission.changed() => { bind_at = Some(Instant::now()); continue }
            () = tokio::time::sleep(LISTEN_PAUSE), if bind_at.is_some() => continue,
            Some(arrival) = arrivals.recv() => {
                // A client of another host has its place there.
                let place = places.clone().try_acquire_owned().ok().filter(|_| matches!(arrival, Arrival::Kept(_) | Arrival::Orphan { .. }));
                attend(&endpoint, place, |endpoint| async move { endpoint.serve_arrival(arrival).await });
                continue;
            }
            (stream, peer) = listener.accept() => (stream, peer.ip()),
            Some(rejoined) = rejoining.recv() => {
                // It is in already, with a place or without.
                let place = places.clone().try_acquire_owned().ok();
                attend(&endpoint, place, |endpoint| async move { endpoint.rejoin(rejoined).await });
                continue;
            }
        };
        ACCEPTED.increment();
        if !endpoint.access.admits(address) {
            if next_log <= Instant::now() {
                next_log = Instant::now() + REFUSAL_LOG_PAUSE;
                tracing::warn!(%address, "proxy.refuse: the address is not allowed");
            }
            let refusing = |endpoint: Arc<Endpoint>| async move { endpoint.refuse_address(stream, address).await };
            match not_allowed.clone().try_acquire_owned() {
                Ok(place) => attend(&endpoint, Some(place), refusing),
                Err(_) => refusals::record_address(Reason::NotAllowed, address),
            }
            continue;
        }
        let place = places.clone().try_acquire_owned().ok();
        let has_place = place.is_some();
        match place.or_else(|| refusals.clone().try_acquire_owned().ok()) {
            None => refusals::record_address(Reason::Overrun, address),
            Some(place) if has_place => admit(&endpoint, stream, place),
            place => attend(&endpoint, place, |endpoint| async move {
                endpoint.serve(stream, false).await
            }),
        }
    }
}

/// Serves a client, or passes it to the endpoint at whose alias it has connected.
fn admit(endpoint: &Arc<Endpoint>, client: TcpStream, place: OwnedSemaphorePermit) {
    match client.local_addr().and_then(|local| endpoint.access.endpoint_at(local)) {
        Ok(port) if port == endpoint.port => attend(endpoint, Some(place), |endpoint| async move {
            endpoint.serve(client, true).await
        }),
        port => attend(endpoint, None, |endpoint| async move {
            Ok(endpoint.peers.deliver(port?, Arrival::Aliased(client, place)).await?)
        }),
    }
}

/// Serves a client in a task of its own, which counts it and keeps its place.
fn attend<F>(endpoint: &Arc<Endpoint>, place: Option<OwnedSemaphorePermit>, serve: impl FnOnce(Arc<Endpoint>) -> F)
where
    F: Future<Output = Result<(), StartupError>> + Send + 'static,
{
    let (open, serving) = (endpoint.shutdown.count_open(), Box::pin(serve(endpoint.clone())));
    tokio::spawn(async move {
        let _counted = (place, open, OPEN.hold());
        if let Err(error) = serving.await {
            tracing::debug!(%error, "proxy.disconnect");
        }
    });
}

async fn hand_over(handovers: Arc<Handovers>, socket: Option<PathBuf>) {
    let Some(socket) = socket else { return };
    if let Err(error) = handovers.serve(&socket).await {
        tracing::warn!(%error, socket = %socket.display(), "proxy.handover: everything passes through the proxy");
    }
}

#[cfg(test)]
mod tests;
