//! The clusters of a directory: which one a request is for, and how one is added, stopped, started and removed.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context, Result};
use cluster_config::desired;
use cluster_config::setup::additional;
use cluster_records::crash_points::crash_point;
use cluster_records::files::{remove_file, remove_folder};
use cluster_records::layout::{Cluster, Layout, Stage};
use control_api::{error, fail, require};
use daemon_clients::agent_protocol::{AgentRequest, Envelope, NewCluster};
use daemon_clients::daemon::Kind;
use serde_json::Value;
use supervision::Process;

use super::component::Component;
use super::component::Launcher;
use super::observation::look;
use super::processes::{self, end_all};
use super::requests::{self, json};
use super::state::{Agent, Shared, all};
use super::{capacity, first_start};

/// The daemons that a cluster has for itself, in the order of stopping.
const OWN_KINDS: [Kind; 3] = [Kind::Instance, Kind::Proxy, Kind::Backup];

impl Agent {
    /// The living daemons that serve only this cluster.
    pub(crate) fn own_processes(&self) -> impl Iterator<Item = Process> {
        let own = self.components.iter().filter(|one| OWN_KINDS.contains(&one.kind));
        own.filter_map(Component::process)
    }
}

/// Takes over the additional clusters as an earlier agent left them.
pub(super) fn adopt_all(first: &Shared) -> Result<()> {
    let home = first.borrow().layout.clone();
    for folder in home.cluster_folders()? {
        if !Layout::new(folder.clone()).cluster_file().try_exists()? {
            // Its creation or its removal was interrupted. The metadata store knows nothing of it.
            remove_folder(&folder)?;
        }
    }
    let clusters = home.clusters()?;
    clusters.iter().skip(1).try_for_each(|(layout, _)| adopt(first, layout))
}

pub(super) fn adopt(first: &Shared, layout: &Layout) -> Result<()> {
    let agent = Agent::new(
        layout,
        first.borrow().launcher.program.clone(),
        first.borrow().peers.clone(),
        first.borrow().keys.clone(),
    )?;
    let agent = Rc::new(RefCell::new(agent));
    tokio::task::spawn_local(first_start::attend(Rc::downgrade(&agent)));
    first.borrow_mut().further.push(agent);
    Ok(())
}

pub(super) fn named(first: &Shared, name: &str) -> Result<Shared> {
    let is_meant = |agent: &Shared| agent.borrow().layout.name() == name && agent.borrow().cluster.exists();
    let found = all(first).into_iter().find(is_meant);
    found.with_context(|| error!(NotFound, "there is no cluster {name:?}"; "`borealis cluster list` shows them"))
}

/// The cluster that a request is for.
pub(super) fn addressed(first: &Shared, envelope: &Envelope) -> Result<Shared> {
    envelope
        .cluster
        .as_ref()
        .map_or_else(|| Ok(first.clone()), |name| named(first, name))
}

/// Carries a request out, for the cluster that it names or for the host.
pub(super) async fn carry_out(first: &Shared, envelope: Envelope) -> Result<Value> {
    let (agent, Envelope { request, is_local, .. }) = (addressed(first, &envelope)?, envelope);
    let common: Vec<String> = {
        let first = first.borrow();
        let common = first.components.iter().filter(|one| !OWN_KINDS.contains(&one.kind));
        let nodes = first.cluster.storage.iter().map(|node| node.name.clone());
        common.map(|one| one.name.clone()).chain(nodes).collect()
    };
    match &request {
        AgentRequest::ClusterAdd { name, new } => json(add(first, name, new).await?),
        AgentRequest::ClusterStart { name } => json(switch(&named(first, name)?, false).await?),
        AgentRequest::ClusterStop { name } => json(switch(&named(first, name)?, true).await?),
        AgentRequest::ClusterRemove { name } => json(remove(first, &named(first, name)?).await?),
        AgentRequest::CapacitySet { range } => json(capacity::set_range(first, &agent, *range)?),
        AgentRequest::CapacityReports => json(capacity::reports(&first.borrow())?),
        AgentRequest::List if Rc::ptr_eq(first, &agent) => json(processes::list(&first.borrow(), is_local)),
        AgentRequest::List => {
            let mut listed = processes::list(&first.borrow(), is_local);
            listed.retain(|one| common.contains(&one.name));
            listed.extend(processes::list(&agent.borrow(), is_local));
            json(listed)
        }
        AgentRequest::AzFail { .. }
        | AgentRequest::AzRestore { .. }
        | AgentRequest::StorageAdd { .. }
        | AgentRequest::StorageRemove { .. }
        | AgentRequest::Keys { .. }
        | AgentRequest::PublishAddresses
        | AgentRequest::Down => requests::carry_out(first, request).await,
        AgentRequest::Kill { name }
        | AgentRequest::Stop { name }
        | AgentRequest::Start { name }
        | AgentRequest::Restart { name }
        | AgentRequest::Pause { name }
            if common.contains(name) =>
        {
            requests::carry_out(first, request).await
        }
        AgentRequest::Failover { .. } | AgentRequest::ReaderAdd { .. } if !agent.borrow().cluster.serves() => {
            let name = agent.borrow().layout.name().to_owned();
            fail!(InvalidState, "{name} is not running"; "`borealis cluster start {name}` starts it")
        }
        _ => requests::carry_out(&agent, request).await,
    }
}

/// Returns the warnings about the new cluster's settings. A job that repeats the request finds its cluster by the id.
async fn add(first: &Shared, name: &str, new: &NewCluster) -> Result<Vec<String>> {
    require!(!first.borrow().going_down, NotRunning, "everything is being stopped");
    let mut warnings = Vec::new();
    if !named(first, name).is_ok_and(|agent| agent.borrow().cluster.identity.id == new.id) {
        let layout;
        (layout, warnings) = additional::create(&first.borrow().layout, name, new)?;
        crash_point("agent-cluster-add");
        match layout.is_home() {
            true => reload_first(first)?,
            false => adopt(first, &layout)?,
        }
    }
    let agent = named(first, name)?;
    let control = agent.borrow().layout.control();
    let hint = || error!(Unavailable, "register {name}"; "`borealis start control` starts the control process");
    control.add_cluster().await.with_context(hint)?;
    agent.borrow_mut().synchronize()?;
    place_first_instance(&mut agent.borrow_mut())?;
    Ok(warnings)
}

/// The first instance runs on the host that has created the cluster, unless that cannot take it.
fn place_first_instance(agent: &mut Agent) -> Result<()> {
    let is_unplaced = agent.hosts.is_some() && agent.cluster.stage() == Stage::Unfinished;
    let host = agent.cluster.writer().and_then(|writer| writer.host.as_deref());
    if !is_unplaced || agent.host_for_instance(host).is_ok() {
        return Ok(());
    }
    let host = agent.host_for_instance(None)?;
    agent.change(|cluster| {
        cluster
            .instances
            .iter_mut()
            .for_each(|instance| instance.host.clone_from(&host));
        Ok(())
    })
}

/// A cluster was created in the top directory, which had none.
fn reload_first(first: &Shared) -> Result<()> {
    let agent = &mut *first.borrow_mut();
    agent.cluster = Cluster::load(&agent.layout)?;
    agent.add_missing_instances();
    agent.add(Kind::Proxy, "proxy");
    tokio::task::spawn_local(first_start::attend(Rc::downgrade(first)));
    Ok(())
}

fn set_stage(agent: &Shared, stage: Stage) -> Result<()> {
    agent.borrow_mut().change(|cluster| {
        cluster.set_stage(stage);
        Ok(())
    })
}

/// Stops a cluster or starts it. Its writer ends either way: it reads at its start whether it is to run a server.
async fn switch(agent: &Shared, is_stopped: bool) -> Result<()> {
    if !is_stopped {
        // The host that has begun to create the cluster may have been lost since.
        place_first_instance(&mut agent.borrow_mut())?;
    }
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let name = layout.name();
    match cluster.stage() {
        Stage::Ready if cluster.is_stopped != is_stopped => {
            return end_own(agent, |cluster| {
                cluster.is_stopped = is_stopped;
                Ok(())
            })
            .await;
        }
        Stage::Ready => {}
        Stage::Newborn if !is_stopped => {}
        // Its receiver seeds the volume, which keeps the primary's password.
        Stage::Unfinished if !is_stopped && cluster_records::global::read(&layout.store()?, &layout)?.is_some() => {
            set_stage(agent, Stage::Ready)?;
        }
        // Its writer creates the volume.
        Stage::Unfinished if !is_stopped && cluster.is_created_empty() => set_stage(agent, Stage::Newborn)?,
        Stage::Unfinished if !is_stopped && layout.control().read().await?.descriptor.is_some() => {
            set_stage(agent, Stage::Newborn)?;
        }
        _ => fail!(InvalidState, "{name} is being created or removed";
            "`borealis jobs` shows the progress; `borealis cluster remove {name}` removes the cluster"),
    }
    look(agent);
    Ok(())
}

/// Ends the cluster's own daemons in order, and changes it before any starts again.
async fn end_own(agent: &Shared, then: impl Fn(&mut Cluster) -> Result<()>) -> Result<()> {
    let is_busy = agent.borrow().failing_over || agent.borrow().switching;
    require!(!is_busy, Busy, "the cluster is failing over, stopping or starting"; "try again in a moment");
    agent.borrow_mut().switching = true;
    let ended = end_all(std::slice::from_ref(agent), &OWN_KINDS).await;
    let agent = &mut *agent.borrow_mut();
    let changed = ended.and_then(|()| agent.change(then));
    // While it is still switching: these ends are no deaths.
    agent.look();
    let own = agent.components.iter_mut().filter(|one| OWN_KINDS.contains(&one.kind));
    own.for_each(Component::allow_start);
    // The memory of its page cache is free for others.
    agent.launcher = Launcher::new(agent.launcher.program.clone(), agent.layout.directory());
    agent.switching = false;
    changed
}

async fn remove(first: &Shared, agent: &Shared) -> Result<()> {
    let layout = agent.borrow().layout.clone();
    agent.borrow().cluster.require_removable(layout.name())?;
    end_own(agent, |cluster| {
        // It may have been protected while its daemons ended.
        cluster.require_removable(layout.name())?;
        cluster.set_stage(Stage::Removed);
        Ok(())
    })
    .await?;
    finish_removal(first, agent)
        .await
        .context("the agent continues the removal")
}

/// Takes a cluster that is [`Stage::Removed`] out of the metadata store, and then out of the directory.
pub(super) async fn finish_removal(first: &Shared, agent: &Shared) -> Result<()> {
    let (layout, id) = (
        agent.borrow().layout.clone(),
        agent.borrow().cluster.identity.id.clone(),
    );
    let is_at_rest = agent.borrow().own_processes().next().is_none();
    require!(is_at_rest, Busy, "the daemons of {} are still ending", layout.name());
    super::writers::collect(agent).await?;
    layout.control().remove_cluster().await?;
    // Another task may have finished it meanwhile, and its folder may be another cluster's by now.
    let is_it = |agent: &Shared| agent.borrow().cluster.exists() && agent.borrow().cluster.identity.id == id;
    if !all(first).iter().any(is_it) {
        return Ok(());
    }
    if agent.borrow().hosts.is_some() {
        desired::shared::record_removal(&layout.store()?, &id)?;
    }
    agent.borrow().release_keys()?;
    desired::forget(&layout.store()?.raw(), &id)?;
    crash_point("agent-cluster-remove");
    if layout.is_home() {
        let first = &mut *first.borrow_mut();
        first.cluster = additional::vacate(&layout, &first.cluster)?;
        first.components.retain(|one| !OWN_KINDS.contains(&one.kind));
        return Ok(());
    }
    remove_file(&layout.cluster_file())?;
    first.borrow_mut().further.retain(|other| !Rc::ptr_eq(other, agent));
    remove_folder(layout.directory())
}
