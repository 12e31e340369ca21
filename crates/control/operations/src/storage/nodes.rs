//! Lists, adds and removes storage nodes.

use anyhow::{Context as _, Result};
use cluster_config::agent_protocol::{self, AgentRequest};
use cluster_config::layout::{Cluster, Layout, StorageEntry};
use cluster_config::{daemon, probe};
use control_api::instances::State;
use control_api::storage::{
    AddStorageNode, DesiredState, ListStorageNodes, ListedNode, Rebalancing, RemoveStorageNode, StorageList,
    StorageNode, ZONES,
};
use control_api::{Plan, error, require};
use metadata_store::message::{DesiredNodeState, Roster};

use crate::context::{Change, Context, Query, block_on};

impl Query for ListStorageNodes {
    fn run(self, context: &Context<'_>) -> Result<StorageList> {
        let (host, home) = (context.host()?, context.home);
        let (roster, volumes) = block_on(async { Ok((roster(home).await?, probe::kept_volumes(home).await?)) })?;
        let daemons = daemon::observe(home)?.daemons;
        let describe = |entry: &StorageEntry| {
            let known = roster.nodes.iter().find(|node| node.name == entry.name);
            let listed = daemons.iter().find(|daemon| daemon.name == entry.name);
            let alive = known.is_some_and(|node| node.is_alive);
            ListedNode {
                name: entry.name.clone(),
                zone: entry.zone.clone(),
                address: entry.address(),
                state: daemon::state(listed, alive.then_some(State::Available)),
                alive,
                silent_ms: known.map(|node| node.silent_ms),
                segments: probe::copies_count(&volumes, &entry.name),
                desired_state: known.map(|node| match node.wish {
                    DesiredNodeState::Keep => DesiredState::Keep,
                    DesiredNodeState::Replace(_) => DesiredState::Replace,
                    DesiredNodeState::Drain => DesiredState::Drain,
                }),
                disk_used_bytes: known.map(|node| node.disk_used_bytes),
                disk_total_bytes: known.map(|node| node.disk_total_bytes),
                held_bytes: known.map(|node| node.held_bytes),
                sync_us: known.and_then(|node| node.sync_us),
            }
        };
        Ok(StorageList {
            storage: host.storage.iter().map(describe).collect(),
            replace_after_ms: roster.replace_after_ms,
            rebalancing: roster.heat.map(|settings| Rebalancing {
                free_percent_min: settings.free_percent_min,
                slow_factor: settings.slow_factor,
                slow_seconds: settings.slow_seconds,
                pause_seconds: settings.pause_seconds,
            }),
        })
    }
}

impl Change for AddStorageNode {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        context.host()?;
        let place = match self.zone.as_deref() {
            Some(zone) => {
                require!(ZONES.contains(&zone), InvalidArgument, "there is no zone {zone}"; "the zones are a, b and c");
                format!("zone {zone}")
            }
            None => "the zone with the fewest nodes".to_owned(),
        };
        daemon::list(context.home)?;
        Ok(Plan::new(format!("add a storage node in {place}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<StorageNode> {
        self.plan(context)?;
        let entry = agent_protocol::ask(context.home, AgentRequest::StorageAdd { zone: self.zone })?;
        Ok(describe(&entry))
    }
}

impl Change for RemoveStorageNode {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let name = &self.name;
        find(&context.host()?, name)?;
        daemon::list(context.home)?;
        let volumes = block_on(probe::kept_volumes(context.home)).with_context(control_unavailable)?;
        let count = probe::copies_count(&volumes, name);
        require!(count == 0, InvalidState, "{name} holds {}", segments(count);
            "`borealis storage drain {name}` moves its segments to other nodes");
        Ok(Plan::new(format!("remove {name}"))
            .with_consequence("The node is stopped permanently, and its files and its settings are deleted."))
    }

    fn apply(self, context: &Context<'_>) -> Result<StorageNode> {
        let node = describe(find(&context.host()?, &self.name)?);
        agent_protocol::ask::<()>(context.home, AgentRequest::StorageRemove { name: self.name })?;
        Ok(node)
    }
}

/// The host's storage node of this name.
pub(super) fn find<'a>(host: &'a Cluster, name: &str) -> Result<&'a StorageEntry> {
    Ok(host.storage.iter().find(|node| node.name == name).ok_or_else(|| {
        let known: Vec<&str> = host.storage.iter().map(|node| node.name.as_str()).collect();
        error!(NotFound, "there is no storage node {name}"; "name one of: {}", known.join(", "))
    })?)
}

pub(super) fn describe(entry: &StorageEntry) -> StorageNode {
    StorageNode {
        name: entry.name.clone(),
        zone: entry.zone.clone(),
        address: entry.address(),
    }
}

/// The storage nodes as the control process knows them, with their desired states for this cluster.
pub(super) async fn roster(layout: &Layout) -> Result<Roster> {
    probe::roster(&layout.control()).await.with_context(control_unavailable)
}

pub(super) fn control_unavailable() -> control_api::Error {
    error!(Unavailable, "the metadata store is not available";
        "`borealis status` shows whether the control process runs, and `borealis logs control` shows what is wrong")
}

/// A number of segments, with its noun.
pub(super) fn segments(count: usize) -> String {
    match count {
        1 => "1 segment".to_owned(),
        _ => format!("{count} segments"),
    }
}
