//! Who takes the clients of the reader endpoint and of the custom ones just now, and on which hosts the instances are.

use std::time::{Duration, Instant};

use anyhow::Result;
use compute::status::{InstanceState, InstanceStatus, Quorum, Role};
use control_api::membership::HostRole;
use metadata_store::message::Instance;
use proxy::{Activity, Members, Polling, ProxyConfig, Topology};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::leading_writer::LeadingWriter;
use crate::primary_region::PrimaryRegion;
use crate::rebalancing::{rebalancing, without_draining};
use crate::statuses::Statuses;
use cluster_config::admission;
use cluster_records::addresses::AddressBook;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use cluster_records::network::Network;
use control_api::instances::EndpointKind;
use daemon_clients::auto_pause::{REFRESH_SIGNAL, is_paused_here};
use daemon_clients::probe::instance_status;

/// Between two looks at a cluster that is changing.
pub const PAUSE: Duration = Duration::from_millis(100);
/// Between two polls of an instance on another host, each of which costs a TLS connection.
const REMOTE_PAUSE: Duration = Duration::from_millis(500);
/// The interval of the proxy's periodic tasks while the cluster is paused. The agent signals changes and resumes.
const PAUSED_INTERVAL: Duration = Duration::from_secs(30);
/// The same with several hosts, where the proxy has to notice a partition by itself.
const PAUSED_INTERVAL_WITH_HOSTS: Duration = Duration::from_secs(2);
/// A reader that lags more gets no new clients while a fresher instance exists.
pub const LAG_MS_MAX: u64 = 30_000;

type Answer<'a> = (&'a InstanceEntry, InstanceStatus);

/// Keeps the proxy informed, for ever.
pub(crate) async fn follow(
    layout: Layout,
    network: Network,
    config: ProxyConfig,
    told: watch::Sender<Vec<Members>>,
    located: watch::Sender<Option<Topology>>,
    mut primary: PrimaryRegion,
) {
    let (admitted, polling) = (&config.access.admission, &config.polling);
    let mut statuses = Statuses::new(polling.clone());
    let mut leading = LeadingWriter::default();
    let has_checks = config.health_port.is_some_and(|port| port != 0);
    let mut book = AddressBook::without_assignments(network);
    loop {
        match Cluster::load(&layout).and_then(|cluster| Ok((cluster, Hosts::load(&layout)?))) {
            Ok((cluster, hosts)) => {
                if let Err(error) = book.refresh(&layout) {
                    tracing::debug!("proxy.addresses: the last ones stand: {error:#}");
                }
                let now = admission::of(&book, &cluster);
                admitted.send_if_modified(|known| std::mem::replace(known, now) != *known);
                // Only a directory with a list of hosts can have peer regions.
                if hosts.is_some() {
                    primary.refresh(&layout, &cluster);
                }
                let answers = match &hosts {
                    Some(hosts) => latest_answers(&layout, &cluster, hosts, &mut statuses),
                    None => ask_all(&layout, &cluster, has_checks).await,
                };
                polling.set_activity(activity(&layout, &cluster, hosts.as_ref(), &answers, has_checks));
                let is_working = |(_, status): &Answer<'_>| is_working_writer(status) && status.accepts_clients();
                config
                    .is_writer_blocked
                    .send_replace(hosts.is_none() && !answers.iter().any(is_working));
                let now = hosts.as_ref().map(|hosts| topology(&cluster, hosts, &answers));
                located.send_if_modified(|known| std::mem::replace(known, now) != *known);
                let available = eligible(&answers, primary.is_remote());
                if let Some(told) = &config.leading_writer {
                    let serving = answers
                        .iter()
                        .filter(|(entry, _)| available.iter().any(|one| one.name == entry.name));
                    let epochs = Vec::from_iter(serving.filter_map(|(_, status)| status.epoch));
                    let epoch = leading.choose(&epochs, Instant::now());
                    let chosen = answers
                        .iter()
                        .find(|(_, status)| epoch.is_some() && status.epoch == epoch);
                    told.send_replace(chosen.map(|(entry, _)| instance(entry, hosts.as_ref())));
                }
                let now = of(&cluster, hosts.as_ref(), &answers, &available, config.readers_fall_back);
                told.send_if_modified(|known| std::mem::replace(known, now) != *known);
            }
            Err(error) => {
                tracing::debug!("proxy.members: the last ones stand: {error:#}");
                // Without its files, this proxy cannot follow a failover.
                located.send_modify(|known| {
                    if let Some(known) = known {
                        (known.has_working_writer, known.reaches_working_writer) = (false, false);
                    }
                });
            }
        }
        polling.wait(PAUSE).await;
    }
}

/// Restores the usual rate of polling whenever the agent asks for it.
pub(crate) fn follow_signals(polling: Polling) -> Result<()> {
    let mut signals = signal(SignalKind::from_raw(REFRESH_SIGNAL.as_raw()))?;
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            polling.speed_up();
        }
    });
    Ok(())
}

fn activity(
    layout: &Layout,
    cluster: &Cluster,
    hosts: Option<&Hosts>,
    answers: &[Answer<'_>],
    has_checks: bool,
) -> Activity {
    let is_paused_writer = |(entry, status): &Answer<'_>| !entry.reader && status.is_paused;
    match hosts {
        Some(_) if answers.iter().any(is_paused_writer) => Activity::Paused(PAUSED_INTERVAL_WITH_HOSTS),
        None if is_paused_here(layout, cluster, None) => Activity::Paused(PAUSED_INTERVAL),
        // The agent does not signal the steps of a switchover between regions.
        Some(_) if cluster_records::global::file(layout).exists() => Activity::Changing,
        _ if cluster.is_stopped || are_all_healthy(polled(cluster, hosts.is_some() || has_checks).count(), answers) => {
            Activity::Steady
        }
        _ => Activity::Changing,
    }
}

fn are_all_healthy(polled_count: usize, answers: &[Answer<'_>]) -> bool {
    let is_healthy = |(_, status): &Answer<'_>| {
        status.state == InstanceState::Available
            && status.hears_writer != Some(false)
            && status.holds_lease != Some(false)
            && status.lag_ms <= Some(LAG_MS_MAX)
    };
    answers.len() == polled_count && answers.iter().all(is_healthy)
}

/// The instances whose status the proxy needs. For a single writer, only several hosts and the health checks have that need.
fn polled(cluster: &Cluster, needs_writer: bool) -> impl Iterator<Item = &InstanceEntry> + Clone {
    let has_members = cluster.reader_port.is_some() || !cluster.endpoints.is_empty() || cluster.has_several_writers();
    cluster
        .instances
        .iter()
        .filter(move |entry| (has_members || needs_writer) && !entry.retired)
}

/// What the files say, before any instance has answered.
pub(crate) fn first_topology(layout: &Layout, cluster: &Cluster) -> Result<Option<Topology>> {
    Ok(Hosts::load(layout)?.map(|hosts| topology(cluster, &hosts, &[])))
}

fn topology(cluster: &Cluster, hosts: &Hosts, answers: &[Answer<'_>]) -> Topology {
    let is_local = |entry: &InstanceEntry| hosts::is_local(Some(hosts), &entry.host);
    let peers = hosts.others().filter(|(_, host)| host.runs_proxies());
    let remote = cluster.instances.iter().filter(|entry| !is_local(entry));
    let writers = answers.iter().filter(|(_, status)| status.role == Some(Role::Writer));
    let latest = writers.clone().max_by_key(|(_, status)| status.epoch);
    let current = writers.filter(|_| cluster.has_several_writers()).chain(latest);
    let working = Vec::from_iter(current.filter(|(_, status)| is_working_writer(status)));
    Topology {
        has_endpoint_role: hosts.has_role(HostRole::Endpoint),
        peers: peers.map(|(name, _)| name.clone()).collect(),
        remote_instances: remote
            .map(|entry| (entry.name.clone(), hosts::name_of(&entry.host).to_owned()))
            .collect(),
        latest_writer: latest.and_then(|(entry, status)| Some((status.epoch?, instance(entry, Some(hosts))))),
        has_working_writer: working.iter().any(|(entry, _)| is_local(entry)),
        reaches_working_writer: !working.is_empty(),
    }
}

/// Whether it is a writer that nothing keeps from committing, once it accepts clients.
pub fn is_working_writer(status: &InstanceStatus) -> bool {
    let can_commit = status.quorum.write == Quorum::Ok && status.holds_lease != Some(false) && !status.is_stalled();
    status.role == Some(Role::Writer) && can_commit
}

/// The port of an instance on another host means nothing here, so its host stands for its address.
fn instance(entry: &InstanceEntry, hosts: Option<&Hosts>) -> Instance {
    Instance {
        name: entry.name.clone(),
        address: match hosts::is_local(hosts, &entry.host) {
            true => format!("127.0.0.1:{}", entry.port),
            false => hosts::name_of(&entry.host).to_owned(),
        },
    }
}

fn latest_answers<'a>(
    layout: &Layout,
    cluster: &'a Cluster,
    hosts: &Hosts,
    statuses: &mut Statuses,
) -> Vec<Answer<'a>> {
    let entries = polled(cluster, true);
    let wanted = entries
        .clone()
        .map(|entry| match hosts::is_local(Some(hosts), &entry.host) {
            true => (entry.name.clone(), PAUSE),
            false => (entry.name.clone(), REMOTE_PAUSE),
        });
    let latest = entries.zip(statuses.latest(layout, wanted.collect()));
    latest.filter_map(|(entry, status)| Some((entry, status?))).collect()
}

async fn ask_all<'a>(layout: &Layout, cluster: &'a Cluster, has_checks: bool) -> Vec<Answer<'a>> {
    // All at once: one that hangs does not add its patience to that of the others.
    let ask = |entry: &InstanceEntry| {
        let (layout, name) = (layout.clone(), entry.name.clone());
        tokio::spawn(async move { instance_status(&layout, &name).await })
    };
    let asked: Vec<_> = polled(cluster, has_checks).map(|entry| (entry, ask(entry))).collect();
    let mut answers = Vec::new();
    for (entry, answer) in asked {
        if let Ok(Ok(status)) = answer.await {
            answers.push((entry, status));
        }
    }
    answers
}

/// `falls_back`: the writer stands in while no reader is available.
fn of(
    cluster: &Cluster,
    hosts: Option<&Hosts>,
    answers: &[Answer<'_>],
    available: &[&InstanceEntry],
    falls_back: bool,
) -> Vec<Members> {
    let members = |port: u16, is_member: &dyn Fn(&InstanceEntry) -> bool| {
        let chosen = without_draining(available.iter().copied().filter(|entry| is_member(entry)).collect());
        Members {
            listen: format!("127.0.0.1:{port}"),
            follows_writer: false,
            is_of_reader: None,
            is_read_only: None,
            available: chosen.iter().map(|entry| instance(entry, hosts)).collect(),
            rebalancing: rebalancing(cluster, answers, &chosen, is_member, |entry| instance(entry, hosts)),
        }
    };
    let takes_writer = falls_back && !available.iter().any(|entry| entry.reader && !entry.is_draining);
    // Autoscaling adds readers at any time, and closes no session.
    let has_readers = cluster.scaling.readers.is_some() || cluster.readers().any(|entry| cluster.is_reader(entry));
    let reader = cluster.reader_port.map(|port| Members {
        is_read_only: Some(has_readers),
        ..members(port, &|entry| entry.reader || takes_writer)
    });
    let custom = cluster.endpoints.iter().map(|endpoint| {
        let mut instances = cluster
            .instances
            .iter()
            .filter(|_| endpoint.kind == EndpointKind::Instance);
        let named = instances.find(|entry| entry.identifier.is_some() && endpoint.includes(entry));
        Members {
            is_of_reader: named.map(|entry| cluster.is_reader(entry)),
            // A reader may be promoted before the proxy notices it.
            is_read_only: (endpoint.kind == EndpointKind::Reader && has_readers).then_some(true),
            ..members(endpoint.port, &|entry| endpoint.includes(entry))
        }
    });
    let proxies = cluster.exposure.proxies.iter().map(|proxy| Members {
        follows_writer: !proxy.definition.is_read_only,
        is_read_only: (proxy.definition.is_read_only && has_readers).then_some(true),
        ..members(proxy.port, &|entry| cluster.is_reader(entry))
    });
    custom.chain(reader).chain(proxies).collect()
}

/// The instances that may get new clients. If none is fresh, those that have lost their writer keep reads available. So do all
/// readers of a secondary region, which has no writer to stand in for them.
fn eligible<'a>(answers: &[Answer<'a>], is_secondary: bool) -> Vec<&'a InstanceEntry> {
    let (mut fresh, mut without_writer) = (Vec::new(), Vec::new());
    for (entry, status) in answers.iter().filter(|(_, status)| !status.is_receiver) {
        // A writer without its lease answers no statement. A paused instance resumes for the clients that wait for it.
        let is_available =
            (status.state == InstanceState::Available || status.is_paused) && status.holds_lease != Some(false);
        // Only a writer has no lag. A reader that was named the writer serves reads until it has opened the volume.
        if is_available && status.lag_ms.is_none_or(|lag| lag <= LAG_MS_MAX) {
            fresh.push(*entry);
        } else if (is_secondary && is_available)
            || (status.hears_writer == Some(false) && (is_available || !entry.reader))
        {
            without_writer.push(*entry);
        }
    }
    if fresh.is_empty() { without_writer } else { fresh }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_reader_gets_clients_only_if_it_has_no_writer_and_no_instance_is_fresher() {
        let entry = |port, reader| InstanceEntry {
            identity: Default::default(),
            name: String::new(),
            identifier: None,
            port,
            reader,
            retired: false,
            tier: None,
            is_draining: false,
            host: None,
        };
        let status = |state, lag_ms, hears_writer| InstanceStatus {
            state,
            lag_ms,
            hears_writer,
            ..InstanceStatus::default()
        };
        let (writer, reader) = (entry(1, false), entry(2, true));
        let ports = |of_writer, lag_ms, hears_writer| {
            let answers = [
                (&writer, status(of_writer, None, None)),
                (
                    &reader,
                    status(InstanceState::Available, Some(lag_ms), Some(hears_writer)),
                ),
            ];
            eligible(&answers, false)
                .iter()
                .map(|entry| entry.port)
                .collect::<Vec<_>>()
        };
        assert_eq!(ports(InstanceState::Available, LAG_MS_MAX, false), [1, 2]);
        assert_eq!(ports(InstanceState::Available, LAG_MS_MAX + 1, false), [1]);
        assert_eq!(ports(InstanceState::Starting, LAG_MS_MAX + 1, false), [2]);
        assert!(ports(InstanceState::Starting, LAG_MS_MAX + 1, true).is_empty());

        let mut receiver = status(InstanceState::Available, None, None);
        receiver.is_receiver = true;
        let stale = status(InstanceState::Available, Some(LAG_MS_MAX + 1), Some(true));
        let in_secondary = eligible(&[(&writer, receiver), (&reader, stale)], true);
        assert_eq!(Vec::from_iter(in_secondary.iter().map(|entry| entry.port)), [2]);
    }
}
