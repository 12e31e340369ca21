//! Renders the desired state of the metadata store into this host's files, once there are several hosts.
//!
//! Invariants:
//! - Without the store the files stay as they are, and so do the daemons.
//! - A view never replaces a state that was read or written after the view began.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::desired::shared::{View, Watcher};
use cluster_config::setup::additional;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::moved_hosts::MovedHosts;
use metadata_store::ControlError;

use super::observation::look;
use super::state::{Agent, Shared, all};
use super::{blocking, clusters};

/// The longest wait for a change. A single host looks this often whether it has invited another.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two views, which limits the work during a burst of commits.
const PAUSE: Duration = Duration::from_millis(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let (mut watcher, mut last_error) = (None, None);
    loop {
        let pause = match follow(&first, &mut watcher).await {
            Ok(pause) => {
                last_error = None;
                pause
            }
            Err(error) => {
                let error = format!("{error:#}");
                if last_error.replace(error.clone()).as_ref() != Some(&error) {
                    tracing::warn!("desired.render: {error}");
                }
                RETRY_PAUSE
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Renders the store's present state.
pub(super) async fn refresh(first: &Shared) -> Result<()> {
    follow(first, &mut None).await.map(drop)
}

/// Renders the next view, and returns the pause before the one after it. Without a watcher it does not wait for a change.
async fn follow(first: &Shared, watcher: &mut Option<Watcher>) -> Result<Duration> {
    let home = first.borrow().layout.clone();
    let Some(hosts) = Hosts::load(&home)?.filter(|_| !first.borrow().going_down) else {
        return Ok(INTERVAL);
    };
    set_hosts(first, &hosts);
    // A view contains no secret, so it does not wait for the metadata key.
    let (store, previous) = (home.store()?.raw(), watcher.take());
    let (view, next) = blocking::run(move || {
        previous.iter().try_for_each(|watcher| watcher.wait(&store, INTERVAL))?;
        let mut watcher = previous.unwrap_or_default();
        Ok((watcher.read(&store)?, watcher))
    })
    .await?;
    *watcher = Some(next);
    let rendered = render(first, &view);
    look(first);
    for agent in all(first) {
        correct_writer(&agent, &view).await?;
    }
    rendered.map(|()| PAUSE)
}

fn set_hosts(first: &Shared, hosts: &Hosts) {
    if first.borrow().hosts.as_ref() != Some(hosts) {
        all(first)
            .iter()
            .for_each(|agent| agent.borrow_mut().hosts = Some(hosts.clone()));
    }
    first.borrow().peers.follow(&first.borrow().layout, hosts);
}

/// One cluster's error does not keep the others from being rendered.
fn render(first: &Shared, view: &View) -> Result<()> {
    if first.borrow().going_down {
        return Ok(());
    }
    let (home, mut outcome) = (first.borrow().layout.clone(), Ok(()));
    if first.borrow().rendered_at < view.read_at {
        outcome = render_hosts(first, &home, view).and(receive_clusters(first, &home, view));
    }
    for agent in all(first) {
        let agent = &mut *agent.borrow_mut();
        outcome = outcome.and(agent.render(view).with_context(|| agent.layout.name().to_owned()));
    }
    outcome
}

fn render_hosts(first: &Shared, home: &Layout, view: &View) -> Result<()> {
    let own = first.borrow().own_host().to_owned();
    let mut hosts = Hosts {
        own,
        members: view.members.clone(),
    };
    if hosts.members.is_empty() {
        return Ok(());
    }
    MovedHosts::correct(home, &mut hosts.members)?;
    if first.borrow().hosts.as_ref() != Some(&hosts) {
        hosts.store(home)?;
        set_hosts(first, &hosts);
    }
    Ok(())
}

/// Creates the folders of the clusters that other hosts have created. A removed cluster of the same name has to go first.
fn receive_clusters(first: &Shared, home: &Layout, view: &View) -> Result<()> {
    for (_, desired) in view.clusters.iter().filter(|(id, _)| !view.removed.contains(*id)) {
        if let Some(new) = desired
            .additional()
            .filter(|new| clusters::named(first, &new.name).is_err())
        {
            tracing::info!(cluster = new.name, "cluster.receive");
            clusters::adopt(
                first,
                &additional::receive(home, new, |blank| desired.merged_into(blank))?,
            )?;
        }
    }
    Ok(())
}

/// A store that went back in time can name an instance that no longer exists. No other one could then take an epoch.
async fn correct_writer(agent: &Shared, view: &View) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let (Some(named), Some(writer)) = (view.writer_of(&layout), cluster.writer()) else {
        return Ok(());
    };
    let is_rendered = agent.borrow().rendered_at == view.read_at && cluster.stage() == Stage::Ready;
    if named == writer.name || !is_rendered || !agent.borrow().is_coordinator() {
        return Ok(());
    }
    let address = format!("127.0.0.1:{}", writer.port);
    match layout.control().set_writer(&writer.name, &address, Some(named)).await {
        // The view's name was merely older than its instances.
        Err(ControlError::OtherWriter(_)) => Ok(()),
        named => Ok(named?),
    }
}

impl Agent {
    fn render(&mut self, view: &View) -> Result<()> {
        let id = &self.cluster.identity.id;
        let is_being_removed = self.cluster.exists() && self.cluster.stage() == Stage::Removed;
        if view.read_at < self.rendered_at || is_being_removed {
            return Ok(());
        }
        if view.removed.contains(id) {
            let mut removed = self.cluster.clone();
            removed.set_stage(Stage::Removed);
            return self.apply(removed, view.read_at);
        }
        let (desired, named) = (view.clusters.get(id), view.writer_of(&self.layout));
        let Some((desired, cluster)) =
            desired.and_then(|desired| Some((desired, desired.render(&self.cluster, named)?)))
        else {
            return self.synchronize();
        };
        let is_recorded = |name: &str| desired.instances.iter().any(|one| one.name == name && !one.reader);
        let has_old_roles = cluster.writer().is_some_and(|writer| !is_recorded(&writer.name));
        self.apply(cluster, view.read_at)?;
        if has_old_roles && self.is_coordinator() {
            self.synchronize()?;
        }
        Ok(())
    }

    /// Changes the desired state that all hosts share, and renders the result.
    pub(crate) fn change_shared<T>(&mut self, change: impl FnMut(&mut Cluster) -> Result<T>) -> Result<T> {
        let (cluster, outcome) = cluster_config::desired::update(&self.layout, change)?;
        self.apply(cluster, Instant::now()).map(|()| outcome)
    }
}
