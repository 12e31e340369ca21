//! Describes the other hosts' free memory to [`planner::relocation`], and carries out its failovers.

use std::collections::BTreeMap;

use cluster_config::layout::USUAL_TIER;
use control_api::clusters::Event;
use planner::failover::Cause;
use planner::relocation::{Offer, relocate};
use units::ByteCount;

use super::instance::Instance;
use super::serverless::HostSize;
use crate::requests::Shared;
use crate::{Agent, failover};

/// Moves at most one writer. The memory that it leaves may end the others' shortages, so these begin again.
pub(super) fn begin_if_due(instances: &mut BTreeMap<String, Instance>, host: HostSize) {
    let due = instances.values().filter(|one| one.is_writer()).find_map(|writer| {
        let agent = writer.cluster.borrow();
        let shortage = writer
            .serverless
            .as_ref()?
            .shortage(host)
            .filter(|_| agent.may_move_instances())?;
        let offers = agent
            .host_names()
            .filter_map(|host| Some((host.to_owned(), offer(&agent, host)?)));
        Some((
            writer.cluster.clone(),
            relocate(&agent.placement(), shortage, &offers.collect())?,
        ))
    });
    if let Some((agent, cause)) = due {
        for serverless in instances.values_mut().filter_map(|one| one.serverless.as_mut()) {
            serverless.short_since = None;
        }
        tokio::task::spawn_local(move_writer(agent, cause));
    }
}

fn offer(agent: &Agent, host: &str) -> Option<Offer> {
    let report = agent.capacity_of_peer(host)?;
    let readers = agent
        .cluster
        .readers()
        .filter_map(|one| Some((one, report.instances.get(&one.identity.id)?)));
    let running = readers.filter(|(_, share)| 0 < share.ceiling.steps());
    let best = running.min_by_key(|(reader, _)| reader.tier.unwrap_or(USUAL_TIER));
    let acu = best.map_or(report.free, |(_, share)| share.ceiling.min(report.free + share.needed));
    Some(Offer {
        memory: ByteCount(acu.bytes()),
        reader: best.map(|(reader, _)| reader.name.clone()),
    })
}

async fn move_writer(agent: Shared, cause: Cause) {
    let cluster = agent.borrow().layout.name().to_owned();
    match failover::begin(&agent, cause).await {
        Ok(moved) => {
            let agent = &mut *agent.borrow_mut();
            let message = format!(
                "{} took over, because {} had too little memory for the writer",
                moved.writer,
                agent.own_host()
            );
            tracing::info!(cluster, "writer.relocate: {message}");
            agent
                .unrecorded
                .push_back(Event::now(&cluster, "instance-moved", message));
        }
        Err(error) => tracing::warn!(cluster, "writer.relocate: {error:#}"),
    }
}
