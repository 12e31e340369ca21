//! Forwards a request to the host that has to carry it out, so that every command works on every host.

use std::time::Instant;

use anyhow::Result;
use cluster_records::hosts;
use control_api::{Error, ErrorCode};
use daemon_clients::agent_protocol::{AgentRequest, Envelope, FailedOver, ask_host, silent_host};
use planner::reachability::{REPORT_INTERVAL, SILENCE_MAX};
use serde_json::Value;

use super::state::Shared;
use super::{blocking, clusters, rendering, requests};

/// Carries a request out, here or on another host.
pub(super) async fn carry_out(first: &Shared, envelope: Envelope) -> Result<Value> {
    if matches!(envelope.request, AgentRequest::Refresh) {
        return rendering::refresh(first).await.map(|()| Value::Null);
    }
    if first.borrow().hosts.is_none() {
        return clusters::carry_out(first, envelope).await;
    }
    if clusters::addressed(first, &envelope).is_err() {
        // Another host may have created the cluster a moment ago.
        refresh(first).await;
    }
    if envelope.is_local {
        return clusters::carry_out(first, envelope).await;
    }
    let (agent, request) = (clusters::addressed(first, &envelope)?, &envelope.request);
    if let AgentRequest::AzFail { zone } | AgentRequest::AzRestore { zone } = request {
        for host in other_hosts_of_zone(first, zone) {
            forward(first, &host, request).await?;
        }
    } else if let AgentRequest::Failover { to } = request {
        if let Some(result) = forward_failover(first, &agent, to).await {
            return result;
        }
    } else if let Some(host) = destination(first, &agent, request)? {
        let result = forward(&agent, &host, request).await?;
        // The caller continues with this host's files and its list of daemons.
        refresh(first).await;
        if !matches!(request, AgentRequest::AutoscalingStatus) {
            await_report(first, &host).await;
        }
        return Ok(result);
    }
    clusters::carry_out(first, envelope).await
}

/// Leaves a planned failover to the writer's host, which can shut the writer down. `None` means that this host has to run it,
/// because that host is this one, has failed, or fails meanwhile.
async fn forward_failover(first: &Shared, agent: &Shared, to: &Option<String>) -> Option<Result<Value>> {
    let (host, previous) = (writers_host(agent)?, agent.borrow().last_writer()?);
    let has_failed = async {
        while first.borrow().is_up(&host) && agent.borrow().writer_watch.suspicion().is_none() {
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    };
    let request = AgentRequest::Failover { to: to.clone() };
    let answer = tokio::select! {
        biased;
        () = has_failed => None,
        answer = forward(agent, &host, &request) => Some(answer.map_err(Error::from)),
    };
    refresh(first).await;
    if let Some(answer) = answer.filter(|answer| {
        answer
            .as_ref()
            .err()
            .is_none_or(|error| error.code != ErrorCode::Unavailable)
    }) {
        return Some(answer.map_err(Into::into));
    }
    // The hosts may be replacing the writer by themselves.
    while agent.borrow().failing_over {
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
    let writer = agent.borrow().last_writer()?;
    let is_done = writer != previous && to.iter().all(|wanted| *wanted == writer);
    is_done.then(|| {
        requests::json(FailedOver {
            writer,
            previous,
            held: None,
        })
    })
}

/// The other host that the request is for, if any.
fn destination(first: &Shared, agent: &Shared, request: &AgentRequest) -> Result<Option<String>> {
    let host_of = |name: &str| {
        let find = |agent: &Shared| {
            let agent = agent.borrow();
            let mut daemons = agent.remote_daemons().into_iter();
            daemons
                .find(|(.., listed)| listed.name == name)
                .map(|(_, host, _)| host.to_owned())
        };
        match name {
            "writer" => writers_host(agent),
            _ if daemon_clients::daemon::serves_all_clusters(name) => find(first),
            _ => find(agent),
        }
    };
    // Without that host, this one does what it can.
    let if_up = |host: Option<String>| host.filter(|host| first.borrow().is_up(host));
    Ok(match request {
        AgentRequest::Kill { name }
        | AgentRequest::Stop { name }
        | AgentRequest::Start { name }
        | AgentRequest::Restart { name }
        | AgentRequest::Pause { name }
        | AgentRequest::ReaderRemove { name }
        | AgentRequest::StorageRemove { name } => host_of(name),
        AgentRequest::BackupTo { .. }
        | AgentRequest::BackupOff
        | AgentRequest::AutoscalingStatus
        | AgentRequest::PasswordReset { .. }
        | AgentRequest::PasswordRotate { .. }
        | AgentRequest::PasswordSchedule { .. }
        | AgentRequest::MasterPasswordRotate { .. }
        | AgentRequest::AdministratorRecord => writers_host(agent),
        AgentRequest::ClusterStart { name }
        | AgentRequest::ClusterStop { name }
        | AgentRequest::ClusterRemove { name } => if_up(writers_host(&clusters::named(first, name)?)),
        _ => None,
    })
}

fn writers_host(agent: &Shared) -> Option<String> {
    let agent = agent.borrow();
    let writer = agent.cluster.writer().filter(|writer| !agent.is_local(&writer.host))?;
    Some(hosts::name_of(&writer.host).to_owned())
}

fn other_hosts_of_zone(first: &Shared, zone: &str) -> Vec<String> {
    let first = first.borrow();
    let has_node = |host: &&str| {
        let mut nodes = first.cluster.storage.iter();
        nodes.any(|node| node.zone == zone && hosts::name_of(&node.host) == *host && !first.is_local(&node.host))
    };
    first.host_names().filter(has_node).map(str::to_owned).collect()
}

async fn forward(agent: &Shared, host: &str, request: &AgentRequest) -> Result<Value> {
    if !agent.borrow().reaches(host) {
        return Err(silent_host(host).into());
    }
    let (layout, host, request) = (agent.borrow().layout.clone(), host.to_owned(), request.clone());
    blocking::run(move || {
        // That host may not have rendered the change that has led to this request.
        if let Err(error) = ask_host::<()>(&layout.home(), &host, AgentRequest::Refresh) {
            tracing::debug!(host, "desired.render: {error:#}");
        }
        ask_host(&layout, &host, request)
    })
    .await
}

/// Requests for single daemons work without the metadata store, and the others report its absence themselves.
async fn refresh(first: &Shared) {
    if let Err(error) = rendering::refresh(first).await {
        tracing::debug!("desired.render: {error:#}");
    }
}

/// Waits for a report that shows the effect of a request that the host has just answered.
async fn await_report(first: &Shared, host: &str) {
    let answered_at = Instant::now();
    while answered_at.elapsed() < first.borrow().silence_of(host).min(SILENCE_MAX) {
        tokio::time::sleep(REPORT_INTERVAL / 10).await;
    }
}
