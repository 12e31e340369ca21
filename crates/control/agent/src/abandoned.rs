//! The upkeep of volumes that backtracks have left ([`volume::abandoned`]), carried out. No instance holds them, so the agent does it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, anyhow};
use compute::system::random_bytes;
use node_link::Caller;
use volume::VolumeDescriptor;
use volume::abandoned::{self, Holdings};
use volume::fleet::Identities;
use wire_format::{Request, Response};

use super::auto_pause::Rounds;
use super::state::Shared;
use cluster_records::layout::{Cluster, Layout, Stage};
use daemon_clients::probe::{ask_node, ask_node_all, caller};

/// Between two looks while nothing moves, and while something does.
const IDLE_PAUSE: Duration = Duration::from_secs(5);
const BUSY_PAUSE: Duration = Duration::from_millis(200);

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let (mut pause, mut rounds, mut busy) = (IDLE_PAUSE, Rounds::default(), BTreeSet::new());
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, IDLE_PAUSE)).await;
        let directory = first.borrow().cluster.clone();
        let were_busy = std::mem::take(&mut busy);
        for agent in rounds.begin_including(&first, |agent| were_busy.contains(agent.layout.name())) {
            let (layout, stage) = (agent.borrow().layout.clone(), agent.borrow().cluster.stage());
            if stage != Stage::Ready || !first.borrow().has_control_process() || !first.borrow().is_coordinator() {
                continue;
            }
            match look(&layout, &directory).await {
                Ok(true) => {
                    busy.insert(layout.name().to_owned());
                    pause = BUSY_PAUSE;
                }
                Ok(false) => {}
                Err(error) => tracing::warn!(cluster = layout.name(), "left.look: {error:#}"),
            }
        }
    }
}

/// Works for one volume at a time, the newest first. Answers whether there was something to do.
async fn look(layout: &Layout, directory: &Cluster) -> Result<bool> {
    let control = layout.control();
    let histories = control.histories().await?;
    let Some(present) = histories.present.descriptor.filter(|_| !histories.left.is_empty()) else {
        return Ok(false);
    };
    let (present, caller) = (VolumeDescriptor::parse(&present)?, caller(layout)?);
    let holdings = holdings(directory, &caller).await;
    let mut identities = Identities::from_seed(random_bytes().map_err(|why| anyhow!("{why:?}"))?);
    for kept in histories.left.into_iter().rev() {
        let descriptor = VolumeDescriptor::parse(&kept.descriptor)?;
        let upkeep = abandoned::look(&descriptor, &present, &holdings, &mut identities)?;
        if let Some(next) = &upkeep.next {
            control
                .change_left(kept.number, kept.descriptor, next.to_text())
                .await?;
            let moving = next.groups.iter().filter(|group| group.joining.is_some()).count();
            tracing::info!(cluster = layout.name(), volume = %next.volume, moving, "left.change");
        }
        for node in &directory.storage {
            let Some(orders) = upkeep.orders.get(&node.name) else {
                continue;
            };
            for answer in ask_node_all(&caller, &node.name, orders).await.unwrap_or_default() {
                if let Response::Refused(refusal) = answer {
                    tracing::debug!(node = node.name, %refusal, "left.order: the next look orders it again");
                }
            }
        }
        if upkeep != abandoned::Upkeep::default() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn holdings(directory: &Cluster, caller: &Caller) -> Holdings {
    let mut holdings = Holdings::new();
    for node in &directory.storage {
        if let Ok(status) = ask_node(caller, &node.name, &Request::Status).await {
            let segments = status.segments.into_iter().map(|held| (held.segment, held));
            holdings.insert(node.name.clone(), segments.collect());
        }
    }
    holdings
}
