//! Reports and sets the reader autoscaling.

use anyhow::Result;
use cluster_config::autoscaling;
use cluster_config::capacity::Reports;
use cluster_records::events;
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use control_api::clusters::Event;
use control_api::scaling::{Activity, Autoscaling, AutoscalingStatus, GetAutoscaling, SetAutoscaling};
use control_api::{Error, Plan, require};
use daemon_clients::agent_protocol::{self, AgentRequest};

use crate::context::{Change, Context, Query};

/// The event log has the earlier ones.
const ACTIVITIES_MAX: usize = 10;

impl Query for GetAutoscaling {
    fn run(self, context: &Context<'_>) -> Result<Autoscaling> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let name = |reader: &InstanceEntry| reader.name.clone();
        Ok(Autoscaling {
            policy: cluster.scaling.readers,
            readers: cluster.readers().filter(|one| cluster.is_reader(one)).count(),
            added_readers: cluster
                .readers()
                .filter(|one| autoscaling::is_added(one))
                .map(name)
                .collect(),
            draining_reader: cluster.readers().find(|one| one.is_draining).map(name),
            status: match cluster.scaling.readers {
                None => AutoscalingStatus::default(),
                Some(_) if cluster.is_stopped => AutoscalingStatus::waiting("the cluster is stopped"),
                Some(_) => agent_protocol::ask(&layout, AgentRequest::AutoscalingStatus)
                    .unwrap_or_else(|error| AutoscalingStatus::waiting(&Error::from(error).message)),
            },
            activities: activities(&layout, &cluster).unwrap_or_else(|error| {
                context.warn(format!("the activities cannot be read: {}", Error::from(error).message));
                Vec::new()
            }),
        })
    }
}

impl Change for SetAutoscaling {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        autoscaling::set_policy(&layout, &mut Cluster::load(&layout)?, self.policy)?;
        // An agent without capacity reports could not decode the policy in the desired state either.
        for (host, report) in Reports::ask(context.home)?.0.iter().filter(|_| self.policy.is_some()) {
            require!(report.is_some(), Unsupported, "{host} runs a release without reader autoscaling"; "complete `borealis upgrade` first");
        }
        Ok(Plan::new(match self.policy {
            Some(policy) => format!("keep {policy}"),
            None => "turn reader autoscaling off, and keep the present readers".to_owned(),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<Autoscaling> {
        self.plan(context)?;
        agent_protocol::ask::<()>(&context.layout()?, AgentRequest::AutoscalingSet { policy: self.policy })?;
        let result = GetAutoscaling.run(context)?;
        let permanent_count = result.readers - result.added_readers.len();
        if self
            .policy
            .is_some_and(|policy| usize::from(policy.min_readers) < permanent_count)
        {
            context.note(format!(
                "the number of readers will not fall below {permanent_count}, because autoscaling removes only those that it has added"
            ));
        }
        Ok(result)
    }
}

fn activities(layout: &Layout, cluster: &Cluster) -> Result<Vec<Event>> {
    let mut events = events::read(&layout.store()?)?;
    events.retain(|event| {
        // An earlier cluster may have had the same name.
        let is_own = event.cluster == layout.name() && cluster.identity.created_at() <= Some(event.time);
        is_own && Activity::ALL.iter().any(|activity| activity.event_kind() == event.kind)
    });
    Ok(events.split_off(events.len().saturating_sub(ACTIVITIES_MAX)))
}
