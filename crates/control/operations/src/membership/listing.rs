//! Lists the hosts from this host's files, so that the list needs no metadata store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use cluster_config::this_host;
use cluster_records::hosts::{self, FIRST_HOST, Host, Hosts};
use cluster_records::layout::{Cluster, Layout};
use control_api::membership::{HostRole, ListHosts, ListedHost};
use daemon_clients::agent_protocol::{AgentRequest, HostCondition, REPORT_BYTES_MAX};
use local_requests::Limits;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::survival::Voters;
use crate::context::{Context, Query, block_on};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Query for ListHosts {
    fn run(self, context: &Context<'_>) -> Result<Vec<ListedHost>> {
        context.host()?;
        let hosts = match Hosts::load(context.home)? {
            Some(hosts) => hosts,
            None => Hosts {
                own: FIRST_HOST.to_owned(),
                members: [(
                    FIRST_HOST.to_owned(),
                    this_host::record(context.home, &context.home.network()?, HostRole::ALL.into())?,
                )]
                .into(),
            },
        };
        block_on(list(context.home, &hosts))
    }
}

/// The members, in the order in which they have joined.
pub(crate) async fn list(home: &Layout, hosts: &Hosts) -> Result<Vec<ListedHost>> {
    let (conditions, clusters) = (conditions(home, hosts).await?, home.clusters()?);
    let describe = |(name, host): (&String, &Host)| ListedHost {
        name: name.clone(),
        zone: host.zone.clone(),
        address: host.gateway_address(),
        roles: host.roles.clone(),
        reachable: conditions.contains_key(name),
        cannot_reach: conditions
            .get(name)
            .map(|host| host.unreachable.clone())
            .unwrap_or_default(),
        disk_error: conditions.get(name).and_then(|host| host.disk_error.clone()),
        avoided: conditions.get(name).is_some_and(|host| host.is_avoided),
        draining: host.is_draining,
        local: *name == hosts.own,
        storage: nodes_on(&clusters[0].1, name),
        instances: instances_on(&clusters, name),
    };
    let mut listed: Vec<ListedHost> = hosts.members.iter().map(describe).collect();
    listed.sort_by_key(|host| host.name.len());
    Ok(listed)
}

/// The members whose agents answer.
pub(crate) async fn reachable(home: &Layout, hosts: &Hosts) -> Result<BTreeSet<String>> {
    Ok(conditions(home, hosts).await?.into_keys().collect())
}

/// What those members report. All are asked at once.
pub(crate) async fn conditions(home: &Layout, hosts: &Hosts) -> Result<BTreeMap<String, HostCondition>> {
    let (mut probes, mut conditions) = (Vec::new(), BTreeMap::new());
    for name in hosts.members.keys() {
        let socket = match *name == hosts.own {
            true => home.agent_socket(),
            false => hosts::remote_socket(home, name, "agent"),
        };
        let request = serde_json::to_string(&AgentRequest::Reports)? + "\n";
        let exchange = async move {
            let mut stream = UnixStream::connect(socket).await?;
            stream.write_all(request.as_bytes()).await?;
            local_requests::receive(
                &mut BufReader::new(stream),
                Limits::new(REPORT_BYTES_MAX, ANSWER_TIMEOUT),
            )
            .await
        };
        probes.push((name, tokio::spawn(tokio::time::timeout(ANSWER_TIMEOUT, exchange))));
    }
    for (name, probe) in probes {
        if let Ok(Ok(condition)) = probe.await? {
            conditions.insert(name.clone(), condition);
        }
    }
    Ok(conditions)
}

/// The hosts that have a vote in the metadata store.
pub(crate) async fn voters(home: &Layout) -> Result<Voters> {
    let home = home.clone();
    let status = tokio::task::spawn_blocking(move || cluster_records::metadata::describe(&home)).await??;
    let voters = status.members.into_iter().filter(|member| member.is_voter);
    Ok(voters.map(|member| (member.host, member.is_reachable)).collect())
}

fn nodes_on(top: &Cluster, host: &str) -> Vec<String> {
    let nodes = top.storage.iter().filter(|node| hosts::name_of(&node.host) == host);
    nodes.map(|node| node.name.clone()).collect()
}

pub(super) fn instances_on(clusters: &[(Layout, Cluster)], host: &str) -> Vec<String> {
    let mut names = Vec::new();
    for (layout, cluster) in clusters {
        let on_host = cluster
            .instances
            .iter()
            .filter(|one| !one.retired && hosts::name_of(&one.host) == host);
        names.extend(on_host.map(|instance| match layout.is_home() {
            true => instance.name.clone(),
            false => format!("{}/{}", layout.name(), instance.name),
        }));
    }
    names
}
