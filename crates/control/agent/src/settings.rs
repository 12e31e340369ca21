//! Exchanges the clusters' settings files with the metadata store, once there are several hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cluster_config::desired::settings;
use cluster_records::layout::{Cluster, Layout, Stage};

use super::auto_pause::Rounds;
use super::blocking;
use super::observation::look;
use super::state::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let (mut errors, mut rounds) = (BTreeMap::new(), Rounds::default());
    loop {
        let previous = std::mem::take(&mut errors);
        for agent in rounds.begin_including(&first, |agent| previous.contains_key(agent.layout.name())) {
            if let Err(error) = exchange_with(&agent, settings::follow).await {
                let (cluster, error) = (agent.borrow().layout.name().to_owned(), format!("{error:#}"));
                if previous.get(&cluster) != Some(&error) {
                    tracing::warn!(cluster, "settings.synchronize: {error}");
                }
                errors.insert(cluster, error);
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Publishes the files that were changed here, and writes those that were changed elsewhere.
pub(super) async fn exchange(agent: &Shared) -> Result<()> {
    exchange_with(agent, settings::synchronize).await
}

async fn exchange_with(agent: &Shared, synchronize: fn(&Layout, &Cluster) -> Result<bool>) -> Result<()> {
    let (layout, cluster) = {
        let agent = agent.borrow();
        let is_being_removed = agent.cluster.exists() && agent.cluster.stage() == Stage::Removed;
        if !agent.layout.hosts_file().try_exists()? || agent.going_down || is_being_removed {
            return Ok(());
        }
        (agent.layout.clone(), agent.cluster.clone())
    };
    let is_complete = blocking::run(move || synchronize(&layout, &cluster)).await?;
    agent.borrow_mut().has_settings |= is_complete;
    look(agent);
    Ok(())
}
