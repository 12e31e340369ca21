//! Carries out the failovers with which [`planner::relocation`] moves a writer to a larger host.

use std::collections::BTreeMap;

use cluster_config::engines;
use control_api::clusters::Event;
use planner::failover::Cause;
use planner::relocation::relocate;

use super::instance::Instance;
use super::serverless::HostSize;
use crate::failover;
use crate::state::Shared;

/// Moves at most one writer. The memory that it leaves may end the others' shortages, so these begin again.
pub(super) fn begin_if_due(instances: &mut BTreeMap<String, Instance>, host: HostSize) {
    let due = instances.values().filter(|one| one.is_writer()).find_map(|writer| {
        let agent = writer.cluster.borrow();
        let shortage = writer
            .serverless
            .as_ref()?
            .shortage(host)
            .filter(|_| agent.may_move_instances() && !engines::has_unlogged_rows(&agent.layout, writer.name()))?;
        let offers = agent
            .host_names()
            .filter_map(|host| Some((host.to_owned(), agent.offer_of(host)?)));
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
