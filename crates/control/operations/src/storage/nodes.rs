//! Lists, adds and removes storage nodes.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_records::hosts::{FIRST_HOST, Hosts, address_of, host_of};
use cluster_records::layout::{Cluster, Layout, StorageEntry};
use control_api::instances::State;
use control_api::membership::HostRole;
use control_api::storage::{
    AddStorageNode, DesiredState, ListStorageNodes, ListedNode, Rebalancing, RemoveStorageNode, StorageList,
    StorageNode, ZONES,
};
use control_api::{Plan, error, fail, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::{daemon, probe};
use metadata_store::message::{DesiredNodeState, Roster};
use units::SegmentId;
use wire_format::Request;

use crate::context::{Change, Context, Query, block_on};

impl Query for ListStorageNodes {
    fn run(self, context: &Context<'_>) -> Result<StorageList> {
        let (host, home) = (context.host()?, context.home);
        let (roster, volumes) = block_on(async { Ok((roster(home).await?, probe::kept_volumes(home).await?)) })?;
        let daemons = daemon::observe(home)?.daemons;
        let hosts = Hosts::load(home)?;
        let describe = |entry: &StorageEntry| {
            let known = roster.nodes.iter().find(|node| node.name == entry.name);
            let listed = daemons.iter().find(|daemon| daemon.name == entry.name);
            let alive = known.is_some_and(|node| node.is_alive);
            ListedNode {
                name: entry.name.clone(),
                zone: entry.zone.clone(),
                host: host_of(hosts.as_ref(), &entry.host),
                disk: entry.disk.clone(),
                address: address_of(hosts.as_ref(), &entry.host, entry.port),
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
        require!(
            self.disk.as_ref().is_none_or(|disk| disk.starts_with('/')),
            InvalidArgument,
            "--disk: expected an absolute path"
        );
        Ok(Plan::new(match host_for(context.home, self)? {
            Some(host) => format!("add a storage node on {host}"),
            None => format!("add a storage node in {place}"),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<StorageNode> {
        self.plan(context)?;
        let host = host_for(context.home, &self)?;
        let request = AgentRequest::StorageAdd {
            zone: self.zone,
            disk: self.disk,
        };
        let entry = match host {
            Some(host) => {
                let entry = agent_protocol::ask_host(context.home, &host, request)?;
                agent_protocol::ask::<()>(context.home, AgentRequest::Refresh)?;
                entry
            }
            None => agent_protocol::ask(context.home, request)?,
        };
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

/// The host of a new node, if there are several. This host is preferred.
fn host_for(home: &Layout, request: &AddStorageNode) -> Result<Option<String>> {
    let Some(hosts) = Hosts::load(home)? else {
        require!(request.host.as_deref().is_none_or(|name| name == FIRST_HOST), NotFound, "this is the only host"; "leave out --host");
        return Ok(None);
    };
    let candidates = hosts.members.iter().filter(|(name, host)| {
        let is_wanted =
            request.host.iter().all(|wanted| wanted == *name) && request.zone.iter().all(|zone| *zone == host.zone);
        is_wanted && host.roles.contains(&HostRole::Storage) && !host.is_draining
    });
    match candidates.min_by_key(|(name, _)| **name != hosts.own) {
        Some((name, _)) => Ok(Some(name.clone())),
        None => fail!(NotFound, "no host with this name and zone takes storage nodes";
            "`borealis host list` shows the hosts; it must have the role storage, and must not be draining"),
    }
}

/// The segments that count towards their quorums now. All nodes are asked at once.
pub(crate) async fn intact_segments(home: &Layout, top: &Cluster) -> Result<BTreeSet<SegmentId>> {
    let (caller, mut intact) = (probe::caller(home)?, BTreeSet::new());
    let probes = Vec::from_iter(top.storage.iter().map(|node| {
        let (caller, name) = (caller.clone(), node.name.clone());
        tokio::spawn(async move { probe::ask_node(&caller, &name, &Request::Status).await })
    }));
    for probe in probes {
        let status = probe.await?.ok().filter(|status| status.stopped.is_none());
        let held = status.into_iter().flat_map(|status| status.segments);
        intact.extend(
            held.filter(|segment| segment.vouches && !segment.copying)
                .map(|segment| segment.segment),
        );
    }
    Ok(intact)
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
pub(crate) fn segments(count: usize) -> String {
    match count {
        1 => "1 segment".to_owned(),
        _ => format!("{count} segments"),
    }
}
