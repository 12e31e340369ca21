//! Reports the capacity of a cluster, and sets its range.

use std::time::Duration;

use anyhow::Result;
use cluster_config::capacity::Reports;
use cluster_config::parameters;
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use compute::status::InstanceStatus;
use control_api::instances::ListClients;
use control_api::membership::HostRole;
use control_api::scaling::{Capacity, CapacityRange, GetCapacity, InstanceCapacity, SERVERLESS_CLASS, SetCapacity};
use control_api::{Error, Plan, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::probe;
use daemon_clients::resume::resume;
use daemon_clients::wait::Wait;

use crate::context::{Change, Context, Query, block_on};
use crate::global::restrictions::require_standalone;
use crate::load::acu_seconds_today;

/// How long a change waits for the agents to apply it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// An instance with its class.
type Classified = (InstanceEntry, Option<String>);

impl Query for GetCapacity {
    fn run(self, context: &Context<'_>) -> Result<Capacity> {
        let layout = context.layout()?;
        let (cluster, reports) = (Cluster::load(&layout)?, Reports::ask(&layout)?);
        let instances = instances(&layout, &cluster)?;
        let statuses = block_on(statuses(&layout, &instances))?;
        let backends = statuses.iter().flatten().map(|status| status.backends).sum();
        let writer = statuses.first().cloned().flatten().unwrap_or_default();
        let describe = |((entry, class), status): (Classified, Option<InstanceStatus>)| {
            let capacity = cluster
                .scaling
                .range_of(class.as_deref())
                .and(reports.capacity_of(&entry.identity.id, status.as_ref()));
            InstanceCapacity {
                is_writer: !cluster.is_reader(&entry),
                name: entry.name,
                class,
                ..capacity.unwrap_or_default()
            }
        };
        Ok(Capacity {
            range: cluster.scaling.capacity,
            is_paused: writer.is_paused,
            kept_awake_by: writer.kept_awake_by,
            clients: pooled_clients(context, &cluster).unwrap_or(backends),
            backends,
            acu_seconds_today: acu_seconds_today(context)?,
            instances: instances.into_iter().zip(statuses).map(describe).collect(),
        })
    }
}

impl Change for SetCapacity {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        self.range.iter().try_for_each(CapacityRange::check)?;
        // The API checks a range before its cluster exists.
        context.host()?;
        let reports = Reports::ask(context.home)?;
        let Some(range) = self.range else {
            let layout = context.layout()?;
            for (InstanceEntry { name, .. }, class) in instances(&layout, &Cluster::load(&layout)?)? {
                require!(class.as_deref() != Some(SERVERLESS_CLASS), InvalidState, "{name} has the class {SERVERLESS_CLASS}";
                    "give it another class first, or none with `borealis instance-class reset {name}`");
            }
            return Ok(Plan::new("size the instances from their hosts' memory"));
        };
        // Without a name this may be the API's check, which does not concern `main`. The agent checks every change.
        if let Ok(layout) = context.layout()
            && context.cluster.is_some()
        {
            let cluster = Cluster::load(&layout)?;
            cluster.require_single_writer("cannot be serverless")?;
        }
        if range.pause_after_seconds.is_some() {
            require_standalone(&context.layout()?, "cannot pause; pass --pause-after never")?;
        }
        check_hosts(context.home, &reports, range)?;
        Ok(Plan::new(format!(
            "scale between {} and {} ACU",
            range.min_acu, range.max_acu
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Capacity> {
        self.plan(context)?;
        let layout = context.layout()?;
        agent_protocol::ask::<()>(&layout, AgentRequest::CapacitySet { range: self.range })?;
        if self.range.is_none_or(|range| range.pause_after_seconds.is_none()) {
            block_on(resume(&layout))?;
        }
        let cluster = Cluster::load(&layout)?;
        if let Some(range) = self.range.filter(|_| cluster.serves()) {
            let wait = Wait::up_to(APPLY_TIMEOUT);
            for (entry, class) in instances(&layout, &cluster)? {
                match class.filter(|class| class != SERVERLESS_CLASS) {
                    Some(class) => context.note(format!("{} keeps its fixed class {class}", entry.name)),
                    None => await_instance(context, &entry, cluster.generation, range, wait)?,
                }
            }
        }
        GetCapacity.run(context)
    }
}

/// Fails unless all hosts understand a range, and one of them has its minimum.
fn check_hosts(layout: &Layout, reports: &Reports, range: CapacityRange) -> Result<()> {
    for (host, report) in &reports.0 {
        require!(report.is_some(), Unsupported, "{host} runs a release without serverless instances"; "complete `borealis upgrade` first");
    }
    let hosts = Hosts::load(layout)?;
    let runs_instances = |name: &str| {
        let member = hosts.as_ref().and_then(|hosts| hosts.members.get(name));
        member.is_none_or(|host| host.roles.contains(&HostRole::Compute) && !host.is_draining)
    };
    let eligible = reports.0.iter().filter(|(name, _)| runs_instances(name));
    let largest = eligible
        .flat_map(|(_, report)| report)
        .map(|report| report.budget)
        .max()
        .unwrap_or_default();
    require!(range.min_acu <= largest, InvalidArgument,
        "no host has the minimum of {} ACU ({} GiB); the largest has {largest} ACU for its instances", range.min_acu, range.min_acu.bytes() >> 30;
        "choose a lower minimum, or add a larger host");
    Ok(())
}

/// Waits until an instance's agent has applied the range, and says if the instance cannot reach its maximum.
fn await_instance(
    context: &Context<'_>,
    entry: &InstanceEntry,
    generation: u64,
    range: CapacityRange,
    wait: Wait,
) -> Result<()> {
    let name = &entry.name;
    while let Some(Some(host)) = Reports::ask(context.home)?.0.get(hosts::name_of(&entry.host)) {
        if let Some(share) = host
            .instances
            .get(&entry.identity.id)
            .filter(|share| generation <= share.generation)
        {
            if 0 < share.ceiling.steps() && share.ceiling < range.max_acu.min(host.budget) {
                context.note(format!(
                    "{name} can grow beyond {} ACU only after `borealis restart`",
                    share.ceiling
                ));
            } else if host.budget < range.max_acu && !entry.reader {
                context.note(format!("the writer's host has {} ACU for its instances", host.budget));
            }
            return Ok(());
        }
        if !wait.pause() {
            break;
        }
    }
    context.warn(format!("{name} does not answer; the range applies to it when it does"));
    Ok(())
}

/// The cluster's instances, the writer first.
fn instances(layout: &Layout, cluster: &Cluster) -> Result<Vec<Classified>> {
    let classify = |entry: &InstanceEntry| {
        Ok((
            entry.clone(),
            parameters::read(layout, cluster.engine, Some(&entry.name))?.class,
        ))
    };
    cluster
        .writer()
        .into_iter()
        .chain(cluster.readers())
        .map(classify)
        .collect()
}

/// Asks all at once. An instance that does not answer has no status.
async fn statuses(layout: &Layout, instances: &[Classified]) -> Result<Vec<Option<InstanceStatus>>> {
    let ask = |(entry, _): &Classified| {
        let (layout, name) = (layout.clone(), entry.name.clone());
        tokio::spawn(async move { probe::instance_status(&layout, &name).await.ok() })
    };
    let mut statuses = Vec::new();
    for answer in Vec::from_iter(instances.iter().map(ask)) {
        statuses.push(answer.await?);
    }
    Ok(statuses)
}

/// The sessions of the endpoints, if these may outnumber the backends.
fn pooled_clients(context: &Context<'_>, cluster: &Cluster) -> Option<u64> {
    cluster
        .engine
        .require(Feature::ConnectionPooling)
        .ok()
        .filter(|()| cluster.serves())?;
    let warn = |error| {
        context.warn(format!(
            "clients without a backend are not counted: {}",
            Error::from(error).message
        ))
    };
    let clients = ListClients { is_pinned_only: false }.run(context);
    Some(clients.map_err(warn).ok()?.len() as u64)
}
