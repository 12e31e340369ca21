//! What the agent knows about one cluster and its daemons.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::Result;
use cluster_config::capacity::HostCapacity;
use cluster_config::setup;
use cluster_config::setup::ports::replace_taken;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use control_api::clusters::Event;
use control_api::require;
use control_api::scaling::{Acu, AutoscalingStatus};
use daemon_clients::auto_pause::refresh_proxy;
use daemon_clients::daemon::Kind;
use planner::Generation;
use planner::progress::{Watch, WriterStatus};
use tokio::sync::Notify;

use super::component::{Component, Launcher};
use super::peers::Peers;
use super::{keys, slots};
use supervision::Process;

pub(crate) type Shared = Rc<RefCell<Agent>>;

/// The agent's state of one cluster.
pub(crate) struct Agent {
    pub(crate) layout: Layout,
    /// Its program is asked for once: a running program whose file is replaced has no path any more.
    pub(crate) launcher: Launcher,
    pub(crate) cluster: Cluster,
    pub(crate) components: Vec<Component>,
    pub(crate) began: Instant,
    /// Told to stop everything.
    pub(crate) going_down: bool,
    /// A new writer is being named, or the writer is shutting down for a restart.
    pub(crate) failing_over: bool,
    /// The generation of the planner's assignment. No plan outlives the agent, so it is not stored.
    pub(crate) generation: Generation,
    /// The metadata store was seen to name the writer of `cluster`, and no failover has begun since.
    pub(crate) is_writer_confirmed: bool,
    /// The last plan was empty, no request has arrived since, and a signal will report the exit of every daemon.
    pub(crate) is_settled: bool,
    /// The cluster was paused at the watchdog's last round.
    pub(crate) was_auto_paused: bool,
    /// The new instance that the running failover has configured.
    pub(crate) successor: Option<InstanceEntry>,
    /// What the reader autoscaler has last observed. It is present exactly while that task runs on this host.
    pub(crate) autoscaling: Option<AutoscalingStatus>,
    /// Measures this host's instances for that task, on whichever host it runs.
    pub(crate) reader_cpu: Arc<Mutex<monitoring::CpuMeter>>,
    /// The cluster is being stopped or started: its instances and its proxy stay down meanwhile.
    pub(crate) switching: bool,
    /// The first cluster's state has those of the further ones.
    pub(crate) further: Vec<Shared>,
    /// The events that the metadata store does not have yet. No failover waits for it.
    pub(crate) unrecorded: VecDeque<Event>,
    pub(crate) invalid_slots: slots::InvalidSlots,
    /// The data keys of all clusters.
    pub(crate) keys: Arc<keys::Holder>,
    /// Of the first cluster: how this host's memory is divided, and the signal to divide it again at once.
    pub(crate) capacity: HostCapacity,
    pub(crate) capacity_wakeup: Rc<Notify>,
    /// The last known size of the writer. Readers follow it, and the next writer begins with it.
    pub(crate) writer_acu: Acu,
    /// `None` on a single host, where the following fields are unused.
    pub(crate) hosts: Option<Hosts>,
    pub(crate) peers: Peers,
    /// The instances of all clusters on each host.
    pub(crate) instances_counts: BTreeMap<String, usize>,
    /// `cluster` includes every change that the metadata store had at this time.
    pub(crate) rendered_at: Instant,
    /// When this agent learned of the present writer.
    pub(crate) writer_since: Instant,
    pub(crate) writer_watch: Watch,
    /// The name that this agent's running failover has sent to the metadata store.
    pub(crate) named_writer: Option<String>,
    /// The last answer of the writer, if it is on this host.
    pub(crate) own_writer: WriterStatus,
    /// The cluster's settings files have arrived on this host.
    pub(crate) has_settings: bool,
    /// The requests in progress that change the backup.
    pub(crate) backup_changes_count: usize,
    /// The daemons that are no longer assigned to this host, and since when.
    pub(crate) exiting: Vec<(Component, Instant)>,
}

impl Agent {
    pub(crate) fn new(layout: &Layout, program: PathBuf, peers: Peers, keys: Arc<keys::Holder>) -> Result<Agent> {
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
            writer_watch: Watch::default(),
            named_writer: None,
            own_writer: WriterStatus::default(),
            has_settings: has_settings(layout, &cluster),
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
    pub(crate) fn choose_metrics_address(&mut self, name: &str) {
        match setup::choose_metrics_address(&mut self.cluster, name) {
            Ok(true) => self.store(),
            Ok(false) => {}
            Err(error) => tracing::warn!(name, %error, "metrics.address: the daemon serves no metrics"),
        }
    }

    /// Gives other ports to daemons that cannot listen because another program does. They are started at the next look.
    pub(crate) fn replace_ports(&mut self) {
        let components = &self.components;
        let runs = |name: &str| name == "agent" || components.iter().any(|one| one.name == name && one.is_alive());
        match replace_taken(&mut self.cluster, runs) {
            Ok(names) => tracing::warn!(?names, "port.replace: another program had it"),
            Err(error) => tracing::error!("port.replace: {error:#}"),
        }
        self.store();
    }

    /// Everything was stopped, as it was told.
    pub(crate) fn is_done(&self) -> bool {
        let is_done = |further: &Shared| further.borrow().is_done();
        self.going_down && !self.components.iter().any(Component::is_alive) && self.further.iter().all(is_done)
    }

    pub(crate) fn store(&self) {
        if let Err(error) = self.cluster.store(&self.layout) {
            tracing::error!(%error, "cluster.store");
        }
        refresh_proxy(&self.layout);
    }
}

/// The states of all clusters, the first one's first.
pub(crate) fn all(first: &Shared) -> Vec<Shared> {
    [first].into_iter().chain(&first.borrow().further).cloned().collect()
}

/// Whether this host can start the cluster's daemons without an exchange. An error keeps no storage node from starting.
fn has_settings(layout: &Layout, cluster: &Cluster) -> bool {
    cluster_config::shared_files::is_complete(layout, cluster).unwrap_or_else(|error| {
        tracing::error!(cluster = layout.name(), "settings.read: {error:#}");
        false
    })
}
