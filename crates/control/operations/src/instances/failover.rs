//! The planned failover. The agent chooses the next writer; the operation waits until it commits, and for its readers.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::engine_name::EngineFacts;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, hosts, validation};
use compute::status::{InstanceState, Role};
use control_api::instances::{FailOver, FailedOver};
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::wait::Wait;
use daemon_clients::writers::Source;
use daemon_clients::{daemon, probe};
use proxy::ClientSession;

use super::clients;
use super::waiting::{wait_for, wait_for_commits};
use crate::context::{Change, Context, block_on};

/// How long the operation waits for the old writer to return as a reader.
const FOLLOWING_TIMEOUT: Duration = Duration::from_secs(5);
/// A session with this pin keeps its backend, but survives it.
const HARMLESS_PIN: &str = "preloaded";

impl Change for FailOver {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let (cluster, daemons) = (Cluster::load(&layout)?, daemon::list(&layout)?);
        if cluster.has_several_writers() {
            let leading = leading_writer(&layout, &cluster, self)?;
            let action = format!("restart {leading}, so that the cluster endpoint moves to another writer");
            return Ok(with_closed(action, pinned_count(context, &cluster, &[&leading])));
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
        let action = match cluster.writer() {
            Some(writer) => format!("fail over from {} to {successor}", writer.name),
            None => format!("fail over to {successor}"),
        };
        Ok(with_closed(
            action,
            pinned_count(context, &cluster, &ending(&cluster, self)),
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<FailedOver> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let (mut writes_paused_ms, mut readers_following) = (None, None);
        let (writer, previous, sessions_closed) = if cluster.has_several_writers() {
            let name = leading_writer(&layout, &cluster, &self)?;
            let closed = pinned_count(context, &cluster, &[&name]);
            let previous: String = agent_protocol::ask(&layout, AgentRequest::Restart { name })?;
            wait_for(&layout, &previous, Role::Writer)?;
            (block_on(Source::of(&layout, &cluster))?.name, previous, closed)
        } else {
            let closed = pinned_count(context, &cluster, &ending(&cluster, &self));
            let asked_at = Instant::now();
            let agent_protocol::FailedOver { writer, previous, held } =
                agent_protocol::ask(&layout, AgentRequest::Failover { to: self.to })?;
            // Neither a stopped cluster nor a secondary region has a server that could commit.
            if cluster.serves() && global::other_primary(&layout)?.is_none() {
                let (held, named_at) = (held.unwrap_or_else(|| asked_at.elapsed()), Instant::now());
                wait_for_commits(&layout, &writer)?;
                writes_paused_ms = Some((held + named_at.elapsed()).as_millis().try_into()?);
                readers_following = Some(followers_count(&layout)?);
            }
            (writer, previous, closed)
        };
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
            sessions_closed,
        })
    }
}

/// The instances whose servers end. A reader that takes over without a promotion is one of them.
fn ending<'a>(cluster: &'a Cluster, request: &'a FailOver) -> Vec<&'a str> {
    let restarted = request
        .to
        .as_deref()
        .filter(|_| !cluster.engine.facts().promotes_readers);
    Vec::from_iter(
        cluster
            .writer()
            .map(|writer| writer.name.as_str())
            .into_iter()
            .chain(restarted),
    )
}

/// How many sessions of the endpoints would end with these instances. A failover must not depend on the proxies, so it may be unknown.
fn pinned_count(context: &Context<'_>, cluster: &Cluster, names: &[&str]) -> Option<usize> {
    let has_one = |host: &str| {
        let mut instances = cluster.instances.iter();
        instances.any(|entry| names.contains(&entry.name.as_str()) && hosts::name_of(&entry.host) == host)
    };
    let sessions = clients::list_on(context, has_one).ok()?;
    let is_closed = |session: &&ClientSession| {
        names.contains(&session.instance.as_str()) && session.pin.as_deref().is_some_and(|pin| pin != HARMLESS_PIN)
    };
    Some(sessions.iter().filter(is_closed).count())
}

/// The count is no consequence, because a failover asks for no confirmation.
fn with_closed(action: String, count: Option<usize>) -> Plan {
    Plan::new(match count {
        None => format!("{action}, and close an unknown number of sessions"),
        Some(0) => action,
        Some(1) => format!("{action}, and close 1 pinned session"),
        Some(count) => format!("{action}, and close {count} pinned sessions"),
    })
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
