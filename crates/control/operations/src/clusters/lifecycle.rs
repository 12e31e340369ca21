//! Starts, stops and removes clusters.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_records::hosts::{Hosts, has_endpoints};
use cluster_records::layout::{Cluster, Layout, Stage};
use compute::status::InstanceState;
use control_api::clusters::{
    ClusterName, ClusterState, DeletionProtection, RemoveCluster, SetDeletionProtection, StartCluster, StartedCluster,
    StopCluster,
};
use control_api::{Error, ErrorCode, Plan, error, fail, require};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::probe::instance_status_blocking;
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, keys};
use serde::{Deserialize, Serialize};
use supervision::Process;

use super::jobs::{self, Progress, Task};
use crate::backups::automatic;
use crate::context::{Change, Context, block_on};
use crate::global::restrictions::require_dispensable;
use crate::instances::wait_for_readers;
use crate::instances::waiting::is_endpoint_ready;

/// How long an operation waits for a cluster. The agent goes on trying.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the creation of a cluster waits for it, because a first start on a busy host takes minutes.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long a stop waits for the instance that maintains the volume.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a start waits for the master key. The agent goes on trying.
const KEYS_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster that is to be removed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Removal {
    pub(super) name: String,
    id: String,
}

impl Change for StartCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Cluster::load(&context.named(&self.name)?)?;
        Ok(Plan::new(format!("start the cluster {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<StartedCluster> {
        let layout = context.named(&self.name)?;
        start_writer(&layout)?;
        wait_for_endpoints(&layout)
    }
}

impl Change for StopCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        require_dispensable(
            &context.named(&self.name)?,
            "cannot be stopped, because that would stop the replication",
        )?;
        Ok(Plan::new(format!(
            "stop the cluster {} and disconnect its clients",
            self.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<ClusterName> {
        self.plan(context)?;
        let (layout, name) = (context.named(&self.name)?, self.name.clone());
        ask::<()>(context.home, AgentRequest::ClusterStop { name })?;
        wait_until(&layout, ClusterState::Stopped)?;
        Ok(ClusterName { name: self.name })
    }
}

impl Change for SetDeletionProtection {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Cluster::load(&context.named(&self.name)?)?.set_deletion_protection(&self.name, self.is_enabled)?;
        let state = if self.is_enabled { "on" } else { "off" };
        Ok(Plan::new(format!(
            "turn {state} the deletion protection of {}",
            self.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<DeletionProtection> {
        let SetDeletionProtection { name, is_enabled } = self;
        ask::<()>(&context.named(&name)?, AgentRequest::DeletionProtection { is_enabled })?;
        Ok(DeletionProtection {
            name,
            has_deletion_protection: is_enabled,
        })
    }
}

impl Change for RemoveCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Removal::of(context, &self.name)?;
        let consequence = "Its data, its settings and an automatic backup are deleted permanently. \
            Its clones, its snapshots and a backup that was configured stay.";
        Ok(Plan::new(format!("remove the cluster {}", self.name)).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<ClusterName> {
        let task = Task::Removal(Removal::of(context, &self.name)?);
        // Damaged settings of a backup do not keep a cluster from being removed.
        let automatic = automatic::repositories(&context.named(&self.name)?).unwrap_or_default();
        let removed = block_on(jobs::submit(context, task, None))?;
        for (location, access) in &automatic {
            automatic::delete_history(context, location, access);
        }
        if let Err(error) = cluster_config::metadata_key::wait_for_release(context.home) {
            let why = control_api::Error::from(error).message;
            context.warn(format!(
                "if {} was encrypted, keep its master key for now: {why}",
                self.name
            ));
        }
        Ok(removed)
    }
}

impl Removal {
    pub(super) fn new(name: &str, id: &str) -> Removal {
        let (name, id) = (name.to_owned(), id.to_owned());
        Removal { name, id }
    }

    fn of(context: &Context<'_>, name: &str) -> Result<Removal> {
        let layout = context.named(name)?;
        let (cluster, warning) = (
            Cluster::load(&layout)?,
            require_dispensable(&layout, "cannot be removed")?,
        );
        cluster.require_removable(name)?;
        context.warn_all(Vec::from_iter(warning));
        Ok(Removal::new(name, &cluster.identity.id))
    }

    /// Removes the cluster, unless it is gone. A later cluster of the same name stays.
    pub(super) fn attempt(&self, context: &Context<'_>) -> Result<Progress> {
        let name = self.name.clone();
        if with_id(context.home, &self.id)?.is_some() {
            let removed = ask::<()>(context.home, AgentRequest::ClusterRemove { name: name.clone() });
            // The agent may have completed an earlier attempt meanwhile.
            if removed.is_err() && with_id(context.home, &self.id)?.is_some() {
                removed?;
            }
        }
        // If another host has removed it, its name is free here once this host's agent has followed.
        let wait = Wait::up_to(READY_TIMEOUT);
        while with_id(context.home, &self.id)?.is_some() {
            require!(wait.pause(), Timeout, "{name} is removed, but this host still has its folder"; "`borealis logs agent` shows why");
        }
        Ok(Progress::Done(serde_json::to_value(ClusterName { name })?))
    }
}

/// The cluster with this id, if it exists.
pub(super) fn with_id(home: &Layout, id: &str) -> Result<Option<Layout>> {
    let mut clusters = home.clusters()?.into_iter();
    let found = clusters.find(|(_, cluster)| cluster.exists() && cluster.identity.id == id);
    Ok(found.map(|(layout, _)| layout))
}

/// Starts a cluster, and returns when its cluster endpoint answers.
pub(super) fn start_writer(layout: &Layout) -> Result<Cluster> {
    let name = layout.name().to_owned();
    ask::<()>(&layout.home(), AgentRequest::ClusterStart { name })?;
    wait_until(layout, ClusterState::Available)
}

/// Repeats a wait for a new cluster that has timed out, unless an operator has stopped the cluster or one of its daemons.
pub(super) fn while_starting<T>(
    context: &Context<'_>,
    layout: &Layout,
    wait: impl Fn(&Layout) -> Result<T>,
) -> Result<T> {
    let patience = Wait::up_to(FIRST_START_TIMEOUT);
    let is_meant_to_run = || Cluster::load(layout).map(|cluster| !cluster.is_stopped && cluster.stopped.is_empty());
    loop {
        match wait(layout).map_err(Error::from) {
            Err(error) if error.code == ErrorCode::Timeout && is_meant_to_run()? && patience.pause() => {
                context.note(format!("{}; the job keeps waiting", error.message));
            }
            outcome => return Ok(outcome?),
        }
    }
}

/// Waits for the readers of a cluster whose writer answers.
pub(super) fn wait_for_endpoints(layout: &Layout) -> Result<StartedCluster> {
    let cluster = Cluster::load(layout)?;
    let absent = absent_daemons(layout, &cluster)?;
    let started = cluster.readers().filter(|reader| !absent.contains(&reader.name));
    wait_for_readers(layout, started.map(|reader| reader.name.as_str()))?;
    Ok(StartedCluster {
        name: layout.name().to_owned(),
        endpoint: layout.url(cluster.port)?,
        reader_endpoint: cluster.reader_port.map(|port| layout.url(port)).transpose()?,
        notices: start_notices(layout, &cluster),
    })
}

/// The daemons that an operation does not wait for: those that are stopped, or whose host does not answer.
pub(super) fn absent_daemons(layout: &Layout, cluster: &Cluster) -> Result<Vec<String>> {
    if Hosts::load(layout)?.is_none() {
        return Ok(cluster.stopped.clone());
    }
    let is_absent = |one: &daemon::Listed| one.stopped || (one.pid.is_none() && one.unresponsive.is_some());
    Ok(daemon::list(layout)?
        .into_iter()
        .filter(is_absent)
        .map(|one| one.name)
        .collect())
}

/// What the writer had to change in order to start.
pub(crate) fn start_notices(layout: &Layout, cluster: &Cluster) -> Vec<String> {
    let writer = cluster.writer();
    let status = writer.and_then(|writer| instance_status_blocking(layout, &writer.name).ok());
    status.map(|status| status.notices).unwrap_or_default()
}

/// The names and URLs of the additional clusters, once they answer. One that does not is a warning, because the others are usable.
pub(crate) fn wait_for_additional(context: &Context<'_>) -> Result<Vec<(String, String)>> {
    let mut available = Vec::new();
    for (layout, cluster) in context.home.clusters()?.iter().skip(1) {
        if !cluster.is_stopped && matches!(cluster.stage(), Stage::Newborn | Stage::Ready) {
            match wait_until(layout, ClusterState::Available) {
                Ok(cluster) => available.push((layout.name().to_owned(), layout.url(cluster.port)?)),
                Err(error) => context.warn(format!("{error:#}")),
            }
        }
    }
    Ok(available)
}

/// An available cluster answers at its endpoint, and the instance of a stopped one holds its volume.
fn wait_until(layout: &Layout, wanted: ClusterState) -> Result<Cluster> {
    let (wait, name, home) = (Wait::up_to(READY_TIMEOUT), layout.name(), layout.home());
    loop {
        let cluster = Cluster::load(layout)?;
        let writer = cluster
            .writer()
            .context(error!(InvalidState, "no instance is the writer"))?;
        // An instance that does not answer is still starting.
        let status = instance_status_blocking(layout, &writer.name).unwrap_or_default();
        if let Some(failure) = &status.failure {
            return Err(Error::from_text(ErrorCode::InvalidConfiguration, &format!("{name}: {failure}")).into());
        }
        let is_there = match wanted {
            // It is stopped all the same while too few storage nodes answer.
            ClusterState::Stopped => {
                (status.state == InstanceState::Stopped && !status.is_paused) || KEEPER_TIMEOUT < wait.elapsed()
            }
            _ => {
                cluster.serves()
                    && status.accepts_clients()
                    && (!has_endpoints(layout)? || is_endpoint_ready(&cluster, status.is_paused)?)
            }
        };
        if is_there {
            return Ok(cluster);
        }
        // Only the agent starts daemons.
        let has_agent = Process::from_file(&home.pid_file("agent"), home.directory()).is_some();
        require!(has_agent, NotRunning, "the agent has ended"; "`borealis up` starts it again");
        if KEYS_TIMEOUT < wait.elapsed() && status.process_pid == 0 {
            keys::require(layout).with_context(|| name.to_owned())?;
        }
        if cluster.stopped.contains(&writer.name) || !wait.pause() {
            fail!(Timeout, "{name} does not answer yet"; "`borealis status --cluster {name}` shows what is missing");
        }
    }
}
