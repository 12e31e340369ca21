//! The clusters of a directory: which one an order is for, and how one comes, stops, starts and goes.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};

use super::component::Launcher;
use super::orders::{self, Shared, end_all};
use super::{Agent, birth};
use cluster_config::files::{remove_file, remove_folder};
use cluster_config::layout::{Cluster, FIRST_NAME, Layout, Stage};
use cluster_config::setup;
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::{Answer, Order, Verb};

/// The daemons that a cluster has for itself, in the order of stopping.
const OWN_KINDS: [Kind; 3] = [Kind::Instance, Kind::Proxy, Kind::Backup];

/// Takes over the further clusters as an earlier agent left them.
pub(super) fn adopt_all(first: &Shared) -> Result<()> {
    let home = first.borrow().layout.clone();
    for folder in home.cluster_folders()? {
        if !Layout::new(folder.clone()).cluster_file().try_exists()? {
            // Its making or its removal broke off. The control process knows nothing of it.
            remove_folder(&folder)?;
        }
    }
    let clusters = home.clusters()?;
    clusters.iter().skip(1).try_for_each(|(layout, _)| adopt(first, layout))
}

fn adopt(first: &Shared, layout: &Layout) -> Result<()> {
    let agent = Agent::new(layout, first.borrow().launcher.program.clone())?;
    let agent = Rc::new(RefCell::new(agent));
    tokio::task::spawn_local(birth::attend(Rc::downgrade(&agent)));
    first.borrow_mut().further.push(agent);
    Ok(())
}

fn named(first: &Shared, name: &str) -> Result<Shared> {
    let mut all = super::all(first).into_iter();
    let found = all.find(|agent| agent.borrow().layout.name() == name);
    found.with_context(|| format!("there is no cluster {name:?}\nhint:  `borealis cluster list` shows them"))
}

/// Carries an order out, for the cluster that it names or for the directory.
pub(super) async fn carry_out(first: &Shared, order: &Order) -> Result<Answer> {
    let agent = named(first, order.cluster.as_deref().unwrap_or(FIRST_NAME))?;
    let is_common = |kind| !OWN_KINDS.contains(&kind);
    let common: Vec<String> = {
        let first = first.borrow();
        let common = first.components.iter().filter(|one| is_common(one.kind));
        common.map(|one| one.name.clone()).collect()
    };
    match order.verb {
        Verb::ClusterAdd => add(first, order).await,
        Verb::ClusterStart => switch(&named(first, &order.name)?, false).await,
        Verb::ClusterStop => switch(&named(first, &order.name)?, true).await,
        Verb::ClusterRemove => remove(first, &named(first, &order.name)?).await,
        Verb::List if !Rc::ptr_eq(first, &agent) => {
            let mut listed = orders::list(&first.borrow());
            listed.retain(|one| common.contains(&one.name));
            listed.extend(orders::list(&agent.borrow()));
            Ok(Answer::List(listed))
        }
        Verb::AzFail | Verb::AzRestore | Verb::StorageAdd | Verb::StorageRemove | Verb::Down => {
            orders::carry_out(first, order).await
        }
        Verb::Kill | Verb::Stop | Verb::Start | Verb::Restart | Verb::Pause if common.contains(&order.name) => {
            orders::carry_out(first, order).await
        }
        Verb::Failover | Verb::ReaderAdd if !serves(&agent.borrow().cluster) => {
            let name = agent.borrow().layout.name().to_owned();
            bail!("{name} is not running\nhint:  `borealis cluster start {name}` starts it")
        }
        _ => orders::carry_out(&agent, order).await,
    }
}

fn serves(cluster: &Cluster) -> bool {
    cluster.stage() == Stage::Ready && !cluster.is_stopped
}

/// After its first line, the answer has one warning for the user per line.
async fn add(first: &Shared, order: &Order) -> Result<Answer> {
    ensure!(!first.borrow().going_down, "everything is being stopped");
    let new = order.new.as_ref().context("it does not say how the cluster is to be")?;
    let (layout, warnings) = setup::further::create(&first.borrow().layout, &order.name, new)?;
    adopt(first, &layout)?;
    if let Err(error) = layout.control().add_cluster().await {
        // The collection finishes that.
        change(&named(first, &order.name)?, |cluster| {
            set_stage(cluster, Stage::Removed)
        })?;
        bail!("{error}\nhint:  `borealis start control` starts the control process");
    }
    Ok(Answer::Done(format!(
        "{} waits for its volume\n{}",
        order.name,
        warnings.join("\n")
    )))
}

/// Nothing changes unless it is stored.
pub(super) fn change(agent: &Shared, change: impl FnOnce(&mut Cluster)) -> Result<()> {
    super::readers::change(&mut agent.borrow_mut(), |cluster| {
        change(cluster);
        Ok(())
    })
}

fn set_stage(cluster: &mut Cluster, stage: Stage) {
    cluster.further.iter_mut().for_each(|further| further.stage = stage);
}

/// Stops a cluster or starts it. Its writer ends either way: it reads at its start whether it is to run PostgreSQL.
async fn switch(agent: &Shared, is_stopped: bool) -> Result<Answer> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let (name, what) = (layout.name(), if is_stopped { "stopped" } else { "started" });
    match cluster.stage() {
        Stage::Ready if cluster.is_stopped != is_stopped => {
            end_own(agent, |cluster| cluster.is_stopped = is_stopped).await?;
        }
        Stage::Ready => {}
        Stage::Newborn if !is_stopped => {}
        Stage::Unfinished if !is_stopped && layout.control().read().await?.descriptor.is_some() => {
            change(agent, |cluster| set_stage(cluster, Stage::Newborn))?;
            super::look(agent);
        }
        _ => bail!(
            "{name} is being made or removed, or that broke off\nhint:  `borealis cluster remove {name}` removes what there is"
        ),
    }
    Ok(Answer::Done(format!("{name} is {what}")))
}

/// Ends the cluster's own daemons in order, and changes it before any starts again.
async fn end_own(agent: &Shared, then: impl FnOnce(&mut Cluster)) -> Result<()> {
    let is_busy = agent.borrow().failing_over || agent.borrow().switching;
    ensure!(
        !is_busy,
        "the cluster is failing over, stopping or starting\nhint:  try again in a moment"
    );
    agent.borrow_mut().switching = true;
    let ended = end_all(std::slice::from_ref(agent), &OWN_KINDS).await;
    let changed = ended.and_then(|()| change(agent, then));
    let agent = &mut *agent.borrow_mut();
    // While it is still switching: these ends are no deaths.
    agent.look();
    let own = agent.components.iter_mut().filter(|one| OWN_KINDS.contains(&one.kind));
    own.for_each(super::Component::allow_start);
    // The memory of its page cache is free for others.
    agent.launcher = Launcher::new(agent.launcher.program.clone(), agent.layout.directory());
    agent.switching = false;
    changed
}

async fn remove(first: &Shared, agent: &Shared) -> Result<Answer> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let name = layout.name();
    ensure!(
        !layout.is_home(),
        "{name} is the directory's first cluster, and stays\nhint:  `borealis cluster stop {name}` stops it"
    );
    ensure!(
        !serves(&cluster),
        "{name} is running\nhint:  `borealis cluster stop {name}` stops it; then it can be removed"
    );
    end_own(agent, |cluster| set_stage(cluster, Stage::Removed)).await?;
    finish_removal(first, &layout)
        .await
        .context("the agent goes on removing it")?;
    Ok(Answer::Done(format!("{name} is no more")))
}

/// Takes a cluster that is [`Stage::Removed`] out of the metadata store, and then out of the directory.
pub(super) async fn finish_removal(first: &Shared, layout: &Layout) -> Result<()> {
    layout.control().remove_cluster().await?;
    let further = &mut first.borrow_mut().further;
    // Another task may have finished it meanwhile, and its folder may be another cluster's by now.
    if let Some(at) = further
        .iter()
        .position(|agent| agent.borrow().layout.key() == layout.key())
    {
        remove_file(&layout.cluster_file())?;
        further.remove(at);
        remove_folder(layout.directory())?;
    }
    Ok(())
}
