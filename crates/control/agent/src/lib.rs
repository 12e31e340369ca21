//! The agent: keeps every daemon of a host running. It observes, asks the [`planner`], and carries out its plans.
//!
//! The daemons outlive the agent, and the next agent adopts them.

mod abandoned;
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
mod engine_version;
mod etcd;
mod failover;
mod first_start;
mod jobs;
mod keys;
mod lease;
mod membership;
pub mod metrics;
mod password;
mod password_rotation;
mod peers;
mod placement;
mod planning;
mod reader_load;
mod readers;
mod rendering;
mod requests;
mod restart;
mod routing;
mod sampling;
mod settings;
mod silence;
mod slots;
mod storage;
mod surplus;
mod upgrade;
mod watchdog;
mod write_quorum;
mod writers;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use local_requests::Limits;
use planner::{Change, Generation, Observed, ProcessState};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use supervision::Process;
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use auto_pause::Rounds;
use cluster_config::agent_protocol::{AgentRequest, Envelope, Reply};
use cluster_config::auto_pause::refresh_proxy;
use cluster_config::capacity::HostCapacity;
use cluster_config::daemon::Kind;
use cluster_config::hosts::Hosts;
use cluster_config::isolation;
use cluster_config::layout::{Cluster, InstanceEntry, Layout};
use cluster_config::setup;
use cluster_config::setup::arrival::{mark_at_rest, mark_running, mark_storage_at_rest};
use cluster_config::setup::ports::replace_taken;
use component::{Component, Launcher};
use control_api::clusters::Event;
use control_api::scaling::{Acu, AutoscalingStatus};
use control_api::{error, fail, require};
use daemons::metrics_address;
pub use keys::{KEY_CHECK_INTERVAL, KEY_RETRY_PAUSE};
use peers::Peers;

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

/// The agent's state of one cluster.
pub(crate) struct Agent {
    pub(crate) layout: Layout,
    /// Its program is asked for once: a running program whose file is replaced has no path any more.
    launcher: Launcher,
    pub(crate) cluster: Cluster,
    pub(crate) components: Vec<Component>,
    pub(crate) began: Instant,
    /// Told to stop everything.
    pub(crate) going_down: bool,
    /// A new writer is being named, or the writer is shutting down for a restart.
    pub(crate) failing_over: bool,
    /// The generation of the planner's assignment. No plan outlives the agent, so it is not stored.
    generation: Generation,
    /// The metadata store was seen to name the writer of `cluster`, and no failover has begun since.
    is_writer_confirmed: bool,
    /// The last plan was empty, no request has arrived since, and a signal will report the exit of every daemon.
    is_settled: bool,
    /// The cluster was paused at the watchdog's last round.
    was_auto_paused: bool,
    /// The new instance that the running failover has configured.
    successor: Option<InstanceEntry>,
    /// What the reader autoscaler has last observed. It is present exactly while that task runs on this host.
    autoscaling: Option<AutoscalingStatus>,
    /// Measures this host's instances for that task, on whichever host it runs.
    reader_cpu: Arc<Mutex<monitoring::CpuMeter>>,
    /// The cluster is being stopped or started: its instances and its proxy stay down meanwhile.
    switching: bool,
    /// The first cluster's state has those of the further ones.
    further: Vec<Rc<RefCell<Agent>>>,
    /// The events that the metadata store does not have yet. No failover waits for it.
    unrecorded: VecDeque<Event>,
    invalid_slots: slots::InvalidSlots,
    /// The data keys of all clusters.
    keys: Arc<keys::Holder>,
    /// Of the first cluster: how this host's memory is divided, and the signal to divide it again at once.
    capacity: HostCapacity,
    capacity_wakeup: Rc<Notify>,
    /// The last known size of the writer. Readers follow it, and the next writer begins with it.
    writer_acu: Acu,
    /// `None` on a single host, where the following fields are unused.
    pub(crate) hosts: Option<Hosts>,
    peers: Peers,
    /// The instances of all clusters on each host.
    instances_counts: BTreeMap<String, usize>,
    /// `cluster` includes every change that the metadata store had at this time.
    rendered_at: Instant,
    /// When this agent learned of the present writer.
    writer_since: Instant,
    /// The cluster's settings files have arrived on this host.
    has_settings: bool,
    /// The requests in progress that change the backup.
    backup_changes_count: usize,
    /// The daemons that are no longer assigned to this host, and since when.
    exiting: Vec<(Component, Instant)>,
}

impl Agent {
    fn new(layout: &Layout, program: PathBuf, peers: Peers, keys: Arc<keys::Holder>) -> Result<Agent> {
        let cluster = Cluster::load(layout)?;
        require!(cluster.is_current(), InvalidState, "the daemons of an earlier release have to be stopped first";
            "run `borealis down`, then `borealis up`");
        let mut agent = Agent {
            layout: layout.clone(),
            launcher: Launcher::new(program, layout.directory()),
            components: Vec::new(),
            began: Instant::now(),
            going_down: false,
            failing_over: false,
            generation: Generation::default(),
            is_writer_confirmed: false,
            is_settled: false,
            was_auto_paused: false,
            successor: None,
            autoscaling: None,
            reader_cpu: Arc::new(Mutex::new(monitoring::CpuMeter::frequent())),
            switching: false,
            further: Vec::new(),
            unrecorded: VecDeque::new(),
            invalid_slots: slots::InvalidSlots::default(),
            keys,
            capacity: HostCapacity::default(),
            capacity_wakeup: Rc::default(),
            writer_acu: Acu::ZERO,
            hosts: Hosts::load(layout)?,
            peers,
            instances_counts: BTreeMap::new(),
            rendered_at: Instant::now(),
            writer_since: Instant::now(),
            has_settings: settings::are_complete(layout, &cluster),
            backup_changes_count: 0,
            exiting: Vec::new(),
            cluster,
        };
        if layout.is_home() {
            agent.add(Kind::Control, "control");
            agent.add(Kind::Api, cluster_config::api::NAME);
            agent.choose_metrics_address("agent");
        }
        if let Some(hosts) = &agent.hosts {
            agent.peers.follow(&layout.home(), hosts);
            agent.adopt_living()?;
            return agent.assign_daemons().map(|()| agent);
        }
        let storage: Vec<String> = agent.cluster.storage.iter().map(|node| node.name.clone()).collect();
        storage.iter().for_each(|name| agent.add(Kind::Storage, name));
        for instance in agent.cluster.instances.clone() {
            // A writer that was replaced while it was paused: it must be known, to be woken or killed.
            if !instance.retired || Process::from_file(&layout.pid_file(&instance.name), layout.directory()).is_some() {
                agent.add(Kind::Instance, &instance.name);
            }
        }
        if agent.cluster.exists() {
            agent.add(Kind::Proxy, "proxy");
        }
        if backup_service::config::exists(layout)? {
            agent.add(Kind::Backup, backup_service::NAME);
        }
        Ok(agent)
    }

    /// Supervises a daemon, unless the agent does so already.
    pub(crate) fn add(&mut self, kind: Kind, name: &str) {
        if self.component(name).is_some() {
            return;
        }
        self.choose_metrics_address(name);
        let stopped = self.cluster.stopped.iter().any(|stopped| stopped == name);
        self.components
            .push(Component::adopt(&self.layout, kind, name, stopped));
    }

    /// A daemon keeps its address for good, so that the program that collects metrics finds it again. It works without one, too.
    fn choose_metrics_address(&mut self, name: &str) {
        match setup::choose_metrics_address(&mut self.cluster, name) {
            Ok(true) => self.store(),
            Ok(false) => {}
            Err(error) => tracing::warn!(name, %error, "metrics.address: the daemon serves no metrics"),
        }
    }

    /// Observes the daemons, and carries out the planner's answer. Returns whether a failover has begun, which the caller runs.
    fn look(&mut self) -> bool {
        if let Err(error) = self.assign_daemons() {
            tracing::error!("process.assign: {error:#}");
        }
        let observed = self.observe();
        let plan = planner::plan(&self.desired(), &self.assigned(), &observed);
        if let Err(error) = self.carry_out(&plan) {
            tracing::error!("plan.apply: {error:#}");
        }
        let needs_polling = self.has_adopted() && (self.layout.is_home() || !self.was_auto_paused);
        self.is_settled = plan.changes.is_empty() && !self.failing_over && !needs_polling && self.exiting.is_empty();
        plan.changes.contains(&Change::BeginFailover)
    }

    fn has_adopted(&self) -> bool {
        self.components.iter().any(Component::is_adopted)
    }

    fn observe(&mut self) -> Observed {
        let (now, mut observed) = (self.began.elapsed(), Observed::new());
        for component in &mut self.components {
            let state = component.look(now);
            if state == ProcessState::Died && component.kind == Kind::Instance && self.hosts.is_some() {
                lease::release(&self.layout, &component.name);
            }
            if state == ProcessState::Died
                && component.stopped
                && component.kind == Kind::Storage
                && let Err(error) = mark_storage_at_rest(&self.layout, &self.cluster, &component.name)
            {
                tracing::error!(name = %component.name, "directory.unmark: a copy of it will be refused: {error:#}");
            }
            // On several hosts only the metadata store retires a writer. One that was fenced but is still named starts again.
            let is_fenced = state == ProcessState::Replaced && self.hosts.is_some();
            observed.insert(
                component.name.clone(),
                if is_fenced { ProcessState::Down } else { state },
            );
        }
        observed
    }

    /// Gives other ports to daemons that cannot listen because another program does. They are started at the next look.
    fn replace_ports(&mut self) {
        let components = &self.components;
        let runs = |name: &str| name == "agent" || components.iter().any(|one| one.name == name && one.is_alive());
        match replace_taken(&mut self.cluster, runs) {
            Ok(names) => tracing::warn!(?names, "port.replace: another program had it"),
            Err(error) => tracing::error!("port.replace: {error:#}"),
        }
        self.store();
    }

    /// Everything was stopped, as it was told.
    fn is_done(&self) -> bool {
        let is_done = |further: &Rc<RefCell<Agent>>| further.borrow().is_done();
        self.going_down && !self.components.iter().any(Component::is_alive) && self.further.iter().all(is_done)
    }

    pub(crate) fn store(&self) {
        if let Err(error) = self.cluster.store(&self.layout) {
            tracing::error!(%error, "cluster.store");
        }
        refresh_proxy(&self.layout);
    }
}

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
    isolation::prepare_agent(layout)?;
    telemetry::log_to(&layout.log_file("agent"))?;
    audit_log::start(cluster_config::audit::log(layout), "agent", None).context("start the audit log")?;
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
    tokio::task::spawn_local(certificates::run(agent.clone()));
    tokio::task::spawn_local(capacity::run(agent.clone()));
    tokio::task::spawn_local(watchdog::run(agent.clone()));
    tokio::task::spawn_local(password::complete_interrupted(agent.clone()));
    tokio::task::spawn_local(password_rotation::run(agent.clone()));
    tokio::task::spawn_local(desired::keep_synchronized(agent.clone()));
    tokio::task::spawn_local(rendering::run(agent.clone()));
    tokio::task::spawn_local(autoscaling::run(agent.clone()));
    tokio::task::spawn_local(silence::run(agent.clone()));
    tokio::task::spawn_local(settings::run(agent.clone()));
    tokio::task::spawn_local(placement::run(agent.clone()));
    tokio::task::spawn_local(jobs::resume_interrupted(agent.clone()));
    tokio::task::spawn_local(membership::run(layout.clone()));
    tokio::task::spawn_local(collection::run(agent.clone()));
    tokio::task::spawn_local(surplus::run(agent.clone()));
    tokio::task::spawn_local(keys::run(agent.clone()));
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
            cluster_config::files::remove_file(&cluster_config::keys::protocol::socket(layout))?;
            std::fs::remove_file(layout.pid_file("agent"))?;
            return Ok(());
        }
    }
}

/// The states of all clusters, the first one's first.
fn all(first: &Rc<RefCell<Agent>>) -> Vec<Rc<RefCell<Agent>>> {
    [first].into_iter().chain(&first.borrow().further).cloned().collect()
}

fn look(first: &Rc<RefCell<Agent>>) {
    look_at(all(first));
}

fn look_at(clusters: Vec<Rc<RefCell<Agent>>>) {
    for agent in clusters {
        if agent.borrow_mut().look() {
            let assigned = agent.borrow().assigned();
            tokio::task::spawn_local(async move { failover::after_death(&agent, assigned).await });
        }
    }
}

async fn finish_failovers(first: Rc<RefCell<Agent>>) {
    let mut rounds = Rounds::default();
    loop {
        for agent in rounds.begin_including(&first, |agent| agent.hosts.is_none() && !agent.is_writer_confirmed) {
            failover::follow_store(&agent).await;
        }
        tokio::time::sleep(ROLES_PAUSE).await;
    }
}

async fn converse(stream: UnixStream, agent: &Rc<RefCell<Agent>>, place: Option<OwnedSemaphorePermit>) -> Result<()> {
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
            return peers::serve(agent, reader, writer).await;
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
