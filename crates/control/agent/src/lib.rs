//! The agent: keeps every daemon of a host running. It observes, asks the [`planner`], and carries out its plans.
//!
//! The daemons outlive the agent, and the next agent adopts them.

mod abandoned;
mod addresses;
mod assignment;
mod audit;
mod auto_pause;
mod autoscaling;
mod backup;
mod blocking;
mod capacity;
mod certificates;
mod clusters;
mod collection;
mod component;
mod desired;
mod disk_probe;
mod engine_version;
mod etcd;
mod failover;
mod first_start;
mod jobs;
mod key_rotation;
mod keys;
mod lease;
mod membership;
pub mod metrics;
mod observation;
mod password;
mod password_rotation;
mod peers;
mod placement;
mod planning;
mod processes;
mod progress;
mod reader_load;
mod readers;
mod rendering;
mod reports;
mod requests;
mod restart;
mod routing;
mod sampling;
mod settings;
mod silence;
mod slots;
mod state;
mod storage;
mod surplus;
mod upgrade;
mod watchdog;
mod write_quorum;
mod writers;

use std::cell::RefCell;
use std::io::ErrorKind;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use local_requests::Limits;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use supervision::Process;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use auto_pause::Rounds;
use cluster_config::isolation;
use cluster_config::setup::arrival::{mark_at_rest, mark_running};
use cluster_records::layout::Layout;
use control_api::{error, fail};
use daemon_clients::agent_protocol::{AgentRequest, Envelope, Reply};
use daemons::metrics_address;
pub use keys::{KEY_CHECK_INTERVAL, KEY_RETRY_PAUSE};
use observation::{look, look_at};
use peers::Peers;
use state::{Agent, Shared, all};

/// How often the daemons are observed. The agent learns of the exit of its own children at once.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// The same while all clusters are settled and no request is in progress.
const IDLE_LOOK_PAUSE: Duration = Duration::from_secs(1);
/// How often the roles are compared with the name in the metadata store.
const ROLES_PAUSE: Duration = Duration::from_secs(1);
/// Orders carried out at once.
pub const ORDERS_MAX: usize = 16;
/// The longest request that is read.
pub const ORDER_BYTES_MAX: u64 = 20 << 20;
/// How long a command may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it may take to read the reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the agent until `down` has stopped everything.
pub fn run(layout: &Layout) -> Result<ExitCode> {
    // Held for as long as this agent serves: two agents would start everything twice.
    let lock = std::fs::File::create(layout.agent_lock()).context("make the agent's lock")?;
    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => {
            fail!(AlreadyExists, "an agent is running already in {}", layout.directory().display();
            "`borealis status` shows the cluster")
        }
        locked => locked.context("take the agent's lock")?,
    }
    io::reserve::adopt(layout.directory());
    isolation::prepare_agent(layout)?;
    telemetry::log_to(&layout.log_file("agent"))?;
    if let Err(error) = io::reserve::fill() {
        tracing::warn!(%error, "reserve.fill");
    }
    audit_log::start(daemon_clients::audit::log(layout), "agent", None).context("start the audit log")?;
    let own = Process::of(std::process::id()).context("find the agent's own process")?;
    own.write_file(&layout.pid_file("agent"), layout.directory())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = tokio::task::LocalSet::new();
    let is_replaced = local.block_on(&runtime, async {
        tokio::select! {
            served = serve(layout) => served.map(|()| false),
            () = upgrade::replacement_requested() => Ok(true),
        }
    })?;
    audit_log::flush();
    if is_replaced {
        drop(local);
        runtime.shutdown_background();
        drop(lock);
        operations::upgrade::replace_agent(layout)?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn serve(layout: &Layout) -> Result<()> {
    let program = std::env::current_exe().context("the program's own path")?;
    let agent = Rc::new(RefCell::new(Agent::new(
        layout,
        program,
        Peers::default(),
        keys::start(layout)?,
    )?));
    clusters::adopt_all(&agent)?;
    // It may be one that is restored.
    tokio::task::spawn_local(first_start::attend(Rc::downgrade(&agent)));
    // Without it a copy that is made from now on is not told from a good one. That is no reason to leave the cluster down.
    if let Err(error) = mark_running(layout) {
        tracing::error!("directory.mark: {error:#}");
    }
    let socket = layout.agent_socket();
    let listener = local_requests::listen(&socket)?;
    audit::start(layout.clone())?;
    tracing::info!("agent.start");
    // A terminal that closes is no reason to end.
    let mut hangup = signal(SignalKind::hangup())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut child = signal(SignalKind::child())?;
    let mut looks = tokio::time::interval(LOOK_PAUSE);
    let places = Arc::new(Semaphore::new(ORDERS_MAX));
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut idle_looks = tokio::time::interval(IDLE_LOOK_PAUSE);
    idle_looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let address = metrics_address(&agent.borrow().cluster, "agent")?;
    let measured = telemetry::metrics::serve(address, metrics::AGENT, |scrape| {
        sampling::look_up(&agent.borrow(), scrape);
    });
    tokio::pin!(measured);
    tokio::task::spawn_local(finish_failovers(agent.clone()));
    tokio::task::spawn_local(addresses::run(agent.clone()));
    tokio::task::spawn_local(certificates::run(agent.clone()));
    tokio::task::spawn_local(capacity::run(agent.clone()));
    tokio::task::spawn_local(watchdog::run(agent.clone()));
    tokio::task::spawn_local(password::complete_interrupted(agent.clone()));
    tokio::task::spawn_local(password_rotation::run(agent.clone()));
    tokio::task::spawn_local(desired::keep_synchronized(agent.clone()));
    tokio::task::spawn_local(rendering::run(agent.clone()));
    tokio::task::spawn_local(autoscaling::run(agent.clone()));
    tokio::task::spawn_local(silence::run(agent.clone()));
    tokio::task::spawn_local(progress::run(agent.clone()));
    tokio::task::spawn_local(settings::run(agent.clone()));
    tokio::task::spawn_local(placement::run(agent.clone()));
    tokio::task::spawn_local(jobs::resume_interrupted(agent.clone()));
    tokio::task::spawn_local(membership::run(layout.clone()));
    tokio::task::spawn_local(collection::run(agent.clone()));
    tokio::task::spawn_local(surplus::run(agent.clone()));
    tokio::task::spawn_local(key_rotation::run(agent.clone()));
    let home = layout.clone();
    std::thread::spawn(move || cluster_config::metadata_key::maintain(&home));
    tokio::task::spawn_local(etcd::follow(agent.clone()));
    tokio::task::spawn_local(abandoned::run(agent.clone()));
    let mut rounds = Rounds::default();
    loop {
        let is_idle = all(&agent).iter().all(|cluster| cluster.borrow().is_settled);
        tokio::select! {
            never = &mut measured => match never {},
            _ = looks.tick(), if !is_idle => look_at(rounds.begin(&agent)),
            _ = idle_looks.tick() => look_at(rounds.begin_including(&agent, Agent::has_adopted)),
            _ = child.recv() => look(&agent),
            _ = hangup.recv() => {}
            // The daemons go on without their agent.
            _ = terminate.recv() => return Ok(()),
            (stream, _) = local_requests::accept(|| listener.accept()) => {
                let (agent, place) = (agent.clone(), places.clone().try_acquire_owned().ok());
                tokio::task::spawn_local(async move {
                    if let Err(error) = converse(stream, &agent, place).await {
                        tracing::debug!(%error, "agent.disconnect");
                    }
                });
            }
        }
        if places.available_permits() < ORDERS_MAX {
            all(&agent).iter().for_each(|one| one.borrow_mut().is_settled = false);
        }
        if agent.borrow().is_done() {
            tracing::info!("agent.end");
            if let Err(error) = isolation::reclaim_files(layout) {
                tracing::error!("directory.reclaim: only root can start it again: {error:#}");
            }
            if let Err(error) = mark_at_rest(layout, &agent.borrow().cluster) {
                tracing::error!("directory.unmark: a copy will be refused: {error:#}");
            }
            // Answers on their way arrive before the socket is gone.
            tokio::time::sleep(Duration::from_millis(50)).await;
            std::fs::remove_file(&socket)?;
            cluster_records::files::remove_file(&daemon_clients::keys::protocol::socket(layout))?;
            std::fs::remove_file(layout.pid_file("agent"))?;
            return Ok(());
        }
    }
}

async fn finish_failovers(first: Shared) {
    let mut rounds = Rounds::default();
    loop {
        for agent in rounds.begin_including(&first, |agent| agent.hosts.is_none() && !agent.is_writer_confirmed) {
            failover::follow_store(&agent).await;
        }
        tokio::time::sleep(ROLES_PAUSE).await;
    }
}

async fn converse(stream: UnixStream, agent: &Shared, place: Option<OwnedSemaphorePermit>) -> Result<()> {
    let (mut reader, mut writer) = stream.into_split();
    let request = local_requests::receive(
        &mut BufReader::new(&mut reader),
        Limits::new(ORDER_BYTES_MAX, REQUEST_TIMEOUT),
    )
    .await;
    let answer = match request {
        // The other hosts' agents stay connected, and must be answered however busy this one is.
        Ok(Envelope {
            request: AgentRequest::Reports,
            ..
        }) => {
            drop(place);
            return reports::serve(agent, reader, writer).await;
        }
        _ if place.is_none() => Reply::Error(error!(Busy, "the agent is carrying out {ORDERS_MAX} requests";
            "wait until one is done, and try again")),
        Ok(envelope) => {
            let outcome = routing::carry_out(agent, envelope).await;
            outcome.map_or_else(|error| Reply::Error(error.into()), Reply::Done)
        }
        Err(error) if error.kind() == ErrorKind::FileTooLarge => Reply::Error(error!(InvalidArgument, "{error}")),
        Err(error) if error.kind() == ErrorKind::TimedOut => return Err(error.into()),
        Err(_) => Reply::Error(error!(Unsupported, "the agent does not understand the request";
            "it may belong to another release: run `borealis down`, then `borealis up`")),
    };
    Ok(local_requests::send(&mut writer, &answer, REPLY_TIMEOUT).await?)
}
