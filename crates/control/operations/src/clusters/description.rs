//! Describes clusters: their states, their desired state, their tags, their jobs and their events.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cluster_config::desired;
use cluster_records::engine_name::Series;
use cluster_records::events;
use cluster_records::identity::Identity;
use cluster_records::layout::{Cluster, Layout, Stage};
use compute::status::{InstanceState, InstanceStatus};
use control_api::clusters::{
    ChangeTags, ClusterDescription, ClusterState, DescribeCluster, Described, Event, Job, ListClusters, ListEvents,
    ListJobs, ListTags, ListedCluster,
};
use control_api::{Plan, error};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::probe::instance_status;

use super::jobs;
use crate::context::{Change, Context, Query, block_on};

impl Query for ListClusters {
    fn run(self, context: &Context<'_>) -> Result<Vec<ListedCluster>> {
        block_on(listed(context.home))
    }
}

impl Query for DescribeCluster {
    fn run(self, context: &Context<'_>) -> Result<ClusterDescription> {
        let layout = self
            .name
            .map_or_else(|| context.layout(), |name| context.named(&name))?;
        let (store, id) = (layout.store()?, Cluster::load(&layout)?.identity.id);
        let missing =
            error!(NotFound, "the metadata store has no record of {}", layout.name(); "`borealis up` adds it");
        let desired = desired::read(&store, &id)?.context(missing)?;
        let described = |name, Identity { id, tags }| Described { id, name, tags };
        Ok(ClusterDescription {
            cluster: described(desired.head.name, desired.head.identity),
            engine: desired.head.engine,
            engine_version: Some(Series::new(desired.head.engine, desired.head.major).version()),
            generation: desired.head.generation,
            is_stopped: desired.head.is_stopped,
            has_deletion_protection: desired.head.has_deletion_protection,
            instances: desired
                .instances
                .into_iter()
                .map(|one| described(one.name, one.identity))
                .collect(),
            endpoints: desired
                .endpoints
                .into_iter()
                .map(|one| described(one.name, one.identity))
                .collect(),
            settings: desired::settings::versions(&store, &id)?,
            backup: desired::settings::backup_policy(&store, &id)?,
        })
    }
}

impl Query for ListTags {
    fn run(self, context: &Context<'_>) -> Result<BTreeMap<String, String>> {
        Ok(Cluster::load(&context.layout()?)?
            .identity_of(&self.resource)?
            .tags
            .clone())
    }
}

impl Change for ChangeTags {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Cluster::load(&context.layout()?)?.change_tags(self)?;
        Ok(Plan::new(format!(
            "set {} and remove {} tags",
            self.set.len(),
            self.remove.len()
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<BTreeMap<String, String>> {
        ask(&context.layout()?, AgentRequest::Tag { change: self })
    }
}

impl Query for ListJobs {
    fn run(self, context: &Context<'_>) -> Result<Vec<Job>> {
        let mut jobs = jobs::list(&context.home.store()?)?;
        jobs.retain(|job| context.cluster.is_none_or(|name| name == job.cluster));
        Ok(jobs)
    }
}

impl Query for ListEvents {
    fn run(self, context: &Context<'_>) -> Result<Vec<Event>> {
        let mut events = events::read(&context.home.store()?)?;
        events
            .retain(|event| self.since <= Some(event.time) && context.cluster.is_none_or(|name| name == event.cluster));
        Ok(events)
    }
}

fn state_of(cluster: &Cluster, writer: Option<&InstanceStatus>) -> ClusterState {
    match (cluster.stage(), writer) {
        (Stage::Unfinished, _) => ClusterState::Unfinished,
        (Stage::Removed, _) => ClusterState::Removed,
        _ if cluster.is_stopped => ClusterState::Stopped,
        (Stage::Ready, Some(writer)) if writer.is_paused => ClusterState::AutoPaused,
        (Stage::Ready, Some(writer)) if writer.state == InstanceState::Available => ClusterState::Available,
        (_, Some(_)) => ClusterState::Starting,
        (_, None) => ClusterState::Down,
    }
}

/// All clusters of the directory, in the states that their writers report.
pub(crate) async fn listed(layout: &Layout) -> Result<Vec<ListedCluster>> {
    let existing = layout.clusters()?.into_iter().filter(|(_, cluster)| cluster.exists());
    // All at once, so that the timeouts of those that hang do not add up.
    let asked = Vec::from_iter(existing.map(|(layout, cluster)| tokio::spawn(list(layout, cluster))));
    let mut listed = Vec::new();
    for answer in asked {
        listed.push(answer.await??);
    }
    Ok(listed)
}

async fn list(layout: Layout, cluster: Cluster) -> Result<ListedCluster> {
    let writer = &daemon_clients::writers::leading(&layout, &cluster)
        .await
        .unwrap_or_default();
    // `status` of that cluster says why its writer does not answer.
    let status = instance_status(&layout, writer).await.ok();
    let cannot_commit = status.as_ref().is_some_and(InstanceStatus::cannot_commit);
    let endpoint = match layout.url(cluster.port) {
        // Its password may be gone already.
        Err(_) if cluster.stage() == Stage::Removed => String::new(),
        url => url?,
    };
    Ok(ListedCluster {
        name: layout.name().to_owned(),
        engine: cluster.engine,
        engine_version: Some(cluster.series().version()),
        state: match state_of(&cluster, status.as_ref()) {
            ClusterState::Available | ClusterState::AutoPaused if cannot_commit => ClusterState::Unavailable,
            state => state,
        },
        endpoint,
        port: cluster.port,
        directory: layout.directory().to_owned(),
        origin: cluster.further.map(|additional| additional.origin),
        global: crate::global::description::membership(&layout)?,
        id: cluster.identity.id,
        tags: cluster.identity.tags,
    })
}
