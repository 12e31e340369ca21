//! Measures the load of a cluster for reader autoscaling. Each host measures its own instances, and the sessions of its own proxy.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::capacity::CapacityConfig;
use cluster_config::setup::configuration::HostSettings;
use cluster_config::{autoscaling, parameters};
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use compute::status::InstanceState;
use control_api::time::Time;
use daemon_clients::agent_protocol::{AgentRequest, ask_host};
use daemon_clients::probe::{ProbeError, instance_status};
use daemon_clients::scrape::PendingScrape;
use scaling::readers::{Load, Observation, Reader};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::blocking;
use super::state::Agent;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
const HOST_TIMEOUT: Duration = Duration::from_secs(5);

/// What one host has measured. The keys are the ids of instances, because their names are used again.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct HostLoad {
    instances: BTreeMap<String, InstanceLoad>,
    /// The sessions of its proxy, also those on instances of other hosts. `None` if the proxy does not answer.
    sessions: Option<BTreeMap<String, f64>>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct InstanceLoad {
    is_available: bool,
    cpu_percent: Option<f64>,
    backends: Option<u64>,
}

/// Asks all hosts at once, and combines their answers.
pub(super) async fn observe(agent: &Rc<RefCell<Agent>>, cluster: &Cluster) -> Result<Observation> {
    let (layout, hosts) = (agent.borrow().layout.clone(), agent.borrow().hosts.clone());
    let mut asked = JoinSet::new();
    let others = hosts.iter().flat_map(|hosts| hosts.others());
    for (host, _) in others.filter(|(_, host)| host.runs_proxies()) {
        asked.spawn_local(of_other_host(agent.clone(), host.clone()));
    }
    let mut loads = vec![of_this_host(agent).await?];
    loads.extend(asked.join_all().await);

    let measured = |entry: &InstanceEntry| {
        let found = loads.iter().find_map(|host| host.instances.get(&entry.identity.id));
        found.copied().unwrap_or_default()
    };
    let load = |entry: &InstanceEntry| Load {
        cpu_percent: measured(entry).cpu_percent,
        connections: (loads.iter())
            .filter_map(|host| host.sessions.as_ref()?.get(&entry.identity.id).copied())
            .reduce(|sum, count| sum + count),
    };
    let reader = |entry: &InstanceEntry| {
        let added_at = entry.identity.created_at().filter(|_| autoscaling::is_added(entry));
        Ok(Reader {
            name: entry.name.clone(),
            // The clock of the host that has added it may be ahead.
            added_ago: added_at.map(|at| Time::now().0.duration_since(at.0).try_into().unwrap_or_default()),
            is_required: autoscaling::is_required(&layout, cluster, entry)?,
            is_available: measured(entry).is_available,
            is_draining: entry.is_draining,
            load: load(entry),
            backends: measured(entry).backends,
        })
    };
    Ok(Observation {
        policy: cluster.scaling.readers.unwrap_or_default(),
        writer: cluster.writer().map(load).unwrap_or_default(),
        readers: cluster.readers().map(reader).collect::<Result<_>>()?,
        is_partial: loads.iter().any(|host| host.sessions.is_none()),
    })
}

/// A host that does not answer has measured nothing.
async fn of_other_host(agent: Rc<RefCell<Agent>>, host: String) -> HostLoad {
    if !agent.borrow().reaches(&host) {
        return HostLoad::default();
    }
    let (layout, name) = (agent.borrow().layout.clone(), host.clone());
    let asking = blocking::run(move || ask_host(&layout, &name, AgentRequest::ReaderLoad));
    let answer = tokio::time::timeout(HOST_TIMEOUT, asking).await;
    answer.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|error| {
        tracing::debug!(host, "reader.measure: {error:#}");
        HostLoad::default()
    })
}

/// The answer to [`AgentRequest::ReaderLoad`].
pub(super) async fn of_this_host(agent: &Rc<RefCell<Agent>>) -> Result<HostLoad> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let mut asked = JoinSet::new();
    for entry in cluster
        .instances
        .iter()
        .filter(|one| !one.retired && agent.borrow().is_local(&one.host))
    {
        let pid = agent
            .borrow()
            .component(&entry.name)
            .and_then(|one| Some(one.process()?.pid()));
        let (layout, entry) = (layout.clone(), entry.clone());
        asked.spawn_local(async move { (instance_status(&layout, &entry.name).await, pid, entry) });
    }
    let (answers, meter) = (asked.join_all().await, agent.borrow().reader_cpu.clone());
    blocking::run(move || {
        let (mut instances, sessions) = (BTreeMap::new(), sessions(&layout, &cluster));
        let mut meter = meter.lock().expect("a measurement does not panic");
        meter.measure(&Vec::from_iter(answers.iter().filter_map(|(_, pid, _)| *pid)))?;
        for (status, pid, entry) in answers {
            let cpus = usable_cpus(&layout, &cluster, &entry)?;
            let load = InstanceLoad {
                is_available: status
                    .as_ref()
                    .is_ok_and(|status| status.state == InstanceState::Available),
                cpu_percent: pid
                    .and_then(|pid| meter.busy_cpus(pid))
                    .map(|busy| (100.0 * busy / cpus).min(100.0)),
                backends: match status {
                    Ok(status) => Some(status.backends),
                    Err(error) => (error == ProbeError::NotRunning).then_some(0),
                },
            };
            instances.insert(entry.identity.id, load);
        }
        Ok(HostLoad { instances, sessions })
    })
    .await
}

/// The CPUs of the host, or those that a serverless instance has at its maximum capacity.
fn usable_cpus(layout: &Layout, cluster: &Cluster, instance: &InstanceEntry) -> Result<f64> {
    let host_cpus = std::thread::available_parallelism()?.get() as f64;
    let class = parameters::read(layout, cluster.engine, Some(&instance.name))?.class;
    Ok(match cluster.scaling.range_of(class.as_deref()) {
        Some(range) => scaling::cpu::cpus_of(range.max_acu, host_cpus, CapacityConfig::load(&layout.home())?.budget()),
        None => host_cpus,
    })
}

/// A reader's sessions are those of all endpoints, and the writer's only those of the reader endpoint.
fn sessions(layout: &Layout, cluster: &Cluster) -> Option<BTreeMap<String, f64>> {
    let scrape = PendingScrape::send(layout, cluster, "proxy")
        .and_then(|pending| pending.receive(Instant::now() + SCRAPE_TIMEOUT))
        .inspect_err(|error| tracing::debug!(%error, "reader.measure: the proxy does not answer"))
        .ok()?;
    let count = |entry: &InstanceEntry| {
        let custom = cluster.endpoints.iter().filter(|_| entry.reader).map(|one| one.port);
        let series = |port| format!("proxy_endpoint_sessions{{name=\"{}\",port=\"{port}\"}}", entry.name);
        let counts = custom
            .chain(cluster.reader_port)
            .map(|port| scrape.value(&series(port)).unwrap_or(0.0));
        (entry.identity.id.clone(), counts.sum())
    };
    Some(cluster.instances.iter().map(count).collect())
}
