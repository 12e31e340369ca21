//! The planned failover. The agent chooses the next writer; the operation waits for it and for its readers.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::engine_name::EngineFacts;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use compute::status::{InstanceState, Role};
use control_api::instances::{FailOver, FailedOver};
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::wait::Wait;
use daemon_clients::writers::Source;
use daemon_clients::{daemon, probe};

use super::waiting::wait_for;
use crate::context::{Change, Context, block_on};

/// How long the operation waits for the old writer to return as a reader.
const FOLLOWING_TIMEOUT: Duration = Duration::from_secs(5);

impl Change for FailOver {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let (cluster, daemons) = (Cluster::load(&layout)?, daemon::list(&layout)?);
        if cluster.has_several_writers() {
            let leading = leading_writer(&layout, &cluster, self)?;
            return Ok(Plan::new(format!(
                "restart {leading}, so that the cluster endpoint moves to another writer"
            )));
        }
        let is_enabled = |name: &str| daemons.iter().any(|daemon| daemon.name == name && daemon.is_enabled());
        let successor = match &self.to {
            Some(name) => {
                validation::reader(&cluster, name)?;
                require!(is_enabled(name), InvalidState, "{name} is stopped or paused";
                    "`borealis start {name}` starts it");
                name
            }
            None if cluster.engine.facts().promotes_readers
                && cluster.readers().any(|reader| is_enabled(&reader.name)) =>
            {
                "an available reader of the lowest tier, or else to a new instance"
            }
            None => "a new instance",
        };
        Ok(Plan::new(match cluster.writer() {
            Some(writer) => format!("fail over from {} to {successor}", writer.name),
            None => format!("fail over to {successor}"),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<FailedOver> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let agent_protocol::FailedOver { writer, previous, held } = if cluster.has_several_writers() {
            let name = leading_writer(&layout, &cluster, &self)?;
            let previous: String = agent_protocol::ask(&layout, AgentRequest::Restart { name })?;
            wait_for(&layout, &previous, Role::Writer)?;
            let writer = block_on(Source::of(&layout, &cluster))?.name;
            agent_protocol::FailedOver {
                writer,
                previous,
                held: None,
            }
        } else {
            agent_protocol::ask(&layout, AgentRequest::Failover { to: self.to })?
        };
        let (mut writes_paused_ms, mut readers_following) = (None, None);
        if let Some(held) = held {
            let promoted_at = Instant::now();
            wait_for(&layout, &writer, Role::Writer)?;
            writes_paused_ms = Some((held + promoted_at.elapsed()).as_millis().try_into()?);
            readers_following = Some(followers_count(&layout)?);
        }
        let mut instances = Cluster::load(&layout)?.instances.into_iter();
        let entry = instances.find(|entry| entry.name == writer);
        let entry = entry.ok_or_else(|| error!(NotFound, "{writer} was removed meanwhile"))?;
        Ok(FailedOver {
            writer,
            identifier: entry.identifier,
            id: entry.identity.id,
            tags: entry.identity.tags,
            previous,
            writes_paused_ms,
            readers_following,
        })
    }
}

/// The one of several writers to which the cluster endpoint leads, if another one can take its clients.
fn leading_writer(layout: &Layout, cluster: &Cluster, request: &FailOver) -> Result<String> {
    require!(request.to.is_none(), Unsupported, "with several writers, the cluster endpoint moves to the one that has served longest";
    "leave out --to; `borealis endpoint list` shows the endpoint of each writer");
    let leading = block_on(Source::of(layout, cluster))?.name;
    let serves =
        |name: &str| probe::instance_status_blocking(layout, name).is_ok_and(|status| status.accepts_clients());
    require!(cluster.instances.iter().any(|other| other.name != leading && serves(&other.name)),
    Unavailable, "no other writer is available"; "`borealis status` shows their states");
    Ok(leading)
}

/// Counts the readers that receive the writer's log, once all running readers do or the timeout has passed.
fn followers_count(layout: &Layout) -> Result<usize> {
    let (cluster, daemons, wait) = (
        Cluster::load(layout)?,
        daemon::list(layout)?,
        Wait::up_to(FOLLOWING_TIMEOUT),
    );
    let is_disabled = |name: &str| daemons.iter().any(|daemon| daemon.name == name && !daemon.is_enabled());
    let follows = |name: &str| {
        wait.until(|| {
            probe::instance_status_blocking(layout, name).is_ok_and(|status| {
                status.is_paused || (status.state == InstanceState::Available && status.hears_writer == Some(true))
            })
        })
    };
    let followers = cluster
        .readers()
        .filter(|reader| !is_disabled(&reader.name) && follows(&reader.name));
    Ok(followers.count())
}
