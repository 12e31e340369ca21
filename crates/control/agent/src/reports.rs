//! This host's report to the other agents, and what follows from theirs.

use std::time::Duration;

use anyhow::Result;
use cluster_config::capacity::HostCapacity;
use cluster_records::hosts::{self};
use control_api::scaling::Acu;
use control_api::time::Time;
use daemon_clients::agent_protocol::HostCondition;
use daemon_clients::daemon::{Kind, Listed};
use planner::progress::{Disk, Symptom};
use planner::reachability::SILENCE_MAX;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;

use super::peers::{Report, now};
use super::state::{Agent, Shared, all};

/// Answers [`AgentRequest::Reports`] until the other agent stops asking.
pub(crate) async fn serve(
    first: &Shared,
    mut requests: impl AsyncRead + Unpin,
    mut replies: impl AsyncWrite + Unpin + Send,
) -> Result<()> {
    loop {
        local_requests::send(&mut replies, &report(first), SILENCE_MAX).await?;
        timeout(SILENCE_MAX, requests.read_u8()).await??;
    }
}

fn report(first: &Shared) -> Report {
    let daemons = |agent: &Shared| {
        let agent = agent.borrow();
        let unique = agent
            .components
            .iter()
            .filter(|one| matches!(one.kind, Kind::Storage | Kind::Instance | Kind::Proxy | Kind::Backup));
        let listed = unique.map(|one| one.listed(agent.began.elapsed()));
        (agent.cluster.identity.id.clone(), listed.collect())
    };
    let troubled = |agent: &Shared| {
        let agent = agent.borrow();
        agent
            .is_own_writer_troubled()
            .then(|| agent.cluster.identity.id.clone())
    };
    let unreachable_writer = |agent: &Shared| {
        let agent = agent.borrow();
        let writer = agent
            .cluster
            .writer()
            .filter(|_| agent.writer_watch.suspicion() == Some(Symptom::Unreachable))?;
        Some(writer.identity.id.clone())
    };
    let agent = first.borrow();
    let own = agent.peers.own();
    Report {
        disk: own.disk,
        condition: HostCondition {
            unreachable: agent.peers.reachability().unreachable(now()),
            time: Some(Time::now()),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            disk_error: own.disk_error.clone(),
            is_avoided: own.probation.is_running(now()),
        },
        troubled: all(first).iter().filter_map(troubled).collect(),
        unreachable_writers: all(first).iter().filter_map(unreachable_writer).collect(),
        daemons: all(first).iter().map(daemons).collect(),
        is_ready: agent.has_settings && agent.is_up(agent.own_host()),
        capacity: Some(agent.capacity.clone()),
    }
}

impl Agent {
    /// All hosts, including this one. A single host has no name.
    pub(crate) fn host_names(&self) -> impl Iterator<Item = &str> {
        self.hosts
            .iter()
            .flat_map(|hosts| hosts.members.keys())
            .map(String::as_str)
    }

    pub(crate) fn own_host(&self) -> &str {
        self.hosts.as_ref().map_or(hosts::FIRST_HOST, |hosts| &hosts.own)
    }

    /// Whether a storage node or an instance with this `host` field runs here.
    pub(crate) fn is_local(&self, host: &Option<String>) -> bool {
        hosts::is_local(self.hosts.as_ref(), host)
    }

    pub(crate) fn has_local_writer(&self) -> bool {
        self.hosts.is_none() || self.cluster.writer().is_some_and(|writer| self.is_local(&writer.host))
    }

    pub(crate) fn silence_of(&self, host: &str) -> Duration {
        match host == self.own_host() {
            true => Duration::ZERO,
            false => self.peers.reachability().silence_of(host, now()),
        }
    }

    pub(crate) fn reaches(&self, host: &str) -> bool {
        self.silence_of(host) < SILENCE_MAX
    }

    /// Whether a host has answered recently, and can start an instance.
    pub(crate) fn is_up(&self, host: &str) -> bool {
        match host == self.own_host() {
            true => !self.going_down && self.peers.own().disk != Disk::Failed,
            false => self.peers.reachability().is_ready(host, now()),
        }
    }

    pub(crate) fn capacity_of_peer(&self, host: &str) -> Option<HostCapacity> {
        self.peers.read(host, |report| report.capacity.clone())
    }

    /// The size of the writer with this id, as its host has last reported it.
    pub(crate) fn writer_acu_on_peer(&self, host: &str, id: &str) -> Option<Acu> {
        self.peers
            .read(host, |report| report.capacity.as_ref()?.writers.get(id).copied())
    }

    pub(crate) fn is_reached_by_others(&self, host: &str) -> bool {
        self.peers.reachability().is_reached_by_others(host, now())
    }

    /// Whether this host does the work that one host does for all. During a partition two hosts may believe so.
    pub(crate) fn is_coordinator(&self) -> bool {
        let reachable = self.host_names().filter(|host| self.reaches(host));
        self.hosts.is_none() || planner::hosts::coordinator(reachable) == Some(self.own_host())
    }

    /// The cluster's daemons on other hosts, each with its host, as last reported.
    pub(crate) fn remote_daemons(&self) -> Vec<(Kind, &str, Listed)> {
        let nodes = self
            .cluster
            .storage
            .iter()
            .map(|one| (Kind::Storage, one.name.as_str(), &one.host));
        let instances = self.cluster.instances.iter().filter(|one| !one.retired);
        let instances = instances.map(|one| (Kind::Instance, one.name.as_str(), &one.host));
        let backup = self
            .cluster
            .writer()
            .map(|writer| (Kind::Backup, backup_service::NAME, &writer.host));
        let mut daemons = Vec::new();
        for (kind, name, host) in nodes
            .chain(instances)
            .chain(backup)
            .filter(|(.., host)| !self.is_local(host))
        {
            let (host, id) = (hosts::name_of(host), &self.cluster.identity.id);
            let reported = self.peers.read(host, |report| {
                report.daemons.get(id)?.iter().find(|one| one.name == name).cloned()
            });
            let unknown = |unresponsive| Listed {
                name: name.to_owned(),
                pid: None,
                paused: false,
                stopped: false,
                failing: false,
                unresponsive,
            };
            let listed = match reported {
                None if kind == Kind::Backup => continue,
                _ if !self.reaches(host) => unknown(Some(format!("{host} does not answer"))),
                reported => reported.unwrap_or_else(|| unknown(None)),
            };
            daemons.push((kind, host, listed));
        }
        daemons
    }
}
