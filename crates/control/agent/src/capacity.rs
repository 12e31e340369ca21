//! Sizes the serverless instances of this host, as [`scaling::capacity`] and [`scaling::budget`] decide.
//!
//! Invariant: an instance learns its capacity from a file, so it keeps its size while the agent is down.

mod cgroup;
mod instance;
mod relocation;
mod serverless;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::capacity::{CapacityConfig, HostCapacity, Reports};
use cluster_config::parameters;
use cluster_config::setup::configuration::HostSettings;
use cluster_records::hosts;
use cluster_records::layout::{InstanceEntry, Stage, USUAL_TIER};
use compute::capacity::CapacityFile;
use control_api::scaling::{Acu, CapacityRange};
use monitoring::CpuMeter;
use planner::relocation::Offer;
use scaling::budget::{self, Claim};
use scaling::capacity::SAMPLE_INTERVAL;
use telemetry::metrics::Scrape;
use units::ByteCount;

use super::metrics;
use super::state::{Agent, Shared, all};
use cgroup::Cgroups;
use instance::{Instance, SLOW_INTERVAL};
use serverless::HostSize;

/// How long a round waits for the instances' answers. A later answer counts in a later round.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(100);
/// The time between two rounds while no serverless instance runs.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

struct Controller {
    first: Shared,
    /// The instances of this host by their ids. There are none while no cluster is serverless.
    instances: BTreeMap<String, Instance>,
    host: HostSize,
    /// When the host's size is read again.
    next_refresh_at: Instant,
    cgroups: Result<Cgroups, String>,
    cpu_meter: CpuMeter,
}

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let (home, wakeup) = (first.borrow().layout.clone(), first.borrow().capacity_wakeup.clone());
    let cgroups = CapacityConfig::load(&home).and_then(|config| Cgroups::find(config.cgroup, home.directory()));
    // The range may have been removed while no agent ran on this host.
    for agent in all(&first).iter().map(|agent| agent.borrow()) {
        let fixed = agent
            .local_instances()
            .filter(|_| agent.cluster.scaling.capacity.is_none());
        fixed.for_each(|entry| agent.prepare_capacity(&entry.name));
    }
    let mut controller = Controller {
        first,
        instances: BTreeMap::new(),
        host: HostSize::of(&CapacityConfig::default()),
        next_refresh_at: Instant::now(),
        cgroups: cgroups.map_err(|error| format!("{error:#}")),
        cpu_meter: CpuMeter::frequent(),
    };
    loop {
        controller.run_round().await;
        let is_any_running = controller.instances.values().any(|one| one.claim().is_some());
        tokio::select! {
            () = tokio::time::sleep(if is_any_running { SAMPLE_INTERVAL } else { IDLE_INTERVAL }) => {}
            () = wakeup.notified() => {}
        }
    }
}

/// Changes a cluster's range.
pub(super) fn set_range(first: &Shared, agent: &Shared, range: Option<CapacityRange>) -> Result<()> {
    range.iter().try_for_each(CapacityRange::check)?;
    agent.borrow_mut().change(|cluster| {
        range
            .iter()
            .try_for_each(|_| cluster.require_single_writer("cannot be serverless"))?;
        cluster.scaling.capacity = range;
        Ok(())
    })?;
    first.borrow().capacity_wakeup.notify_one();
    Ok(())
}

/// The reports of this host and of the others that it reaches.
pub(super) fn reports(first: &Agent) -> Result<Reports> {
    let own = HostCapacity {
        budget: CapacityConfig::load(&first.layout)?.budget(),
        ..first.capacity.clone()
    };
    let others = first.host_names().filter(|host| first.is_up(host));
    let mut reports = BTreeMap::from_iter(others.map(|host| (host.to_owned(), first.capacity_of_peer(host))));
    reports.insert(first.own_host().to_owned(), Some(own));
    Ok(Reports(reports))
}

impl Controller {
    async fn run_round(&mut self) {
        self.follow_clusters();
        let is_refresh_due = self.next_refresh_at <= Instant::now();
        if is_refresh_due {
            self.next_refresh_at = Instant::now() + SLOW_INTERVAL;
            match CapacityConfig::load(&self.first.borrow().layout) {
                Ok(config) => self.host = HostSize::of(&config),
                Err(error) => tracing::warn!("capacity.configure: the last budget applies: {error:#}"),
            }
        }
        let deadline = tokio::time::Instant::now() + ANSWER_TIMEOUT;
        for instance in self.instances.values_mut() {
            instance.receive_status(deadline).await;
        }
        let servers = Vec::from_iter(self.instances.values().filter_map(Instance::serverless_server));
        if let Err(error) = self.cpu_meter.measure(&servers) {
            tracing::warn!(%error, "capacity.measure: the CPU usage is unknown");
        }
        for instance in self.instances.values_mut() {
            instance.observe(&self.cpu_meter, self.host);
        }
        let report = self.assign();
        if is_refresh_due
            && let Ok(cgroups) = &self.cgroups
            && let Err(error) = cgroups.retain(|id| report.instances.contains_key(id))
        {
            tracing::warn!("capacity.release: {error:#}");
        }
        self.first.borrow_mut().capacity = report;
        relocation::begin_if_due(&mut self.instances, self.host);
    }

    /// Brings the instances up to date with the desired state, and asks those for their status that are due.
    fn follow_clusters(&mut self) {
        let (clusters, mut known) = (all(&self.first), std::mem::take(&mut self.instances));
        let is_in_use = clusters
            .iter()
            .any(|one| one.borrow().cluster.scaling.capacity.is_some());
        for cluster in clusters.iter().filter(|_| is_in_use) {
            let writer_acu = self.writer_acu(&cluster.borrow());
            if let Some(acu) = writer_acu {
                cluster.borrow_mut().writer_acu = acu;
            }
            for entry in cluster.borrow().local_instances() {
                let id = &entry.identity.id;
                let known = known.remove(id).filter(|one| one.name() == entry.name);
                let mut instance = known.unwrap_or_else(|| Instance::new(cluster.clone(), entry));
                if let Err(error) = instance.follow(entry) {
                    tracing::warn!(name = entry.name, "capacity.configure: {error:#}");
                }
                self.instances.insert(id.clone(), instance);
            }
        }
        known.into_values().for_each(Instance::release);
    }

    /// The size of a cluster's writer, unless its host has not reported one.
    fn writer_acu(&self, agent: &Agent) -> Option<Acu> {
        let writer = agent
            .cluster
            .writer()
            .filter(|_| agent.cluster.scaling.capacity.is_some())?;
        match agent.is_local(&writer.host) {
            true => self.first.borrow().capacity.writers.get(&writer.identity.id).copied(),
            false => agent.writer_acu_on_peer(hosts::name_of(&writer.host), &writer.identity.id),
        }
    }

    fn assign(&mut self) -> HostCapacity {
        let fixed = Acu::covering(
            self.instances
                .values()
                .map(Instance::fixed_bytes)
                .fold(0, u64::saturating_add),
        );
        let available = self.host.memory.saturating_sub(fixed);
        let running = self
            .instances
            .iter()
            .filter_map(|(id, one)| Some((id.clone(), one.claim()?)));
        let (ids, claims): (Vec<String>, Vec<Claim>) = running.unzip();
        let granted = BTreeMap::from_iter(ids.into_iter().zip(budget::divide(available, &claims)));
        let mut report = HostCapacity {
            budget: self.host.memory,
            free: available,
            ..HostCapacity::default()
        };
        for (id, instance) in &mut self.instances {
            let acu = granted.get(id).copied().unwrap_or(Acu::ZERO);
            if let Some(share) = instance.assign(acu, self.host, &self.cgroups) {
                report.free = report.free.saturating_sub(share.needed);
                report.instances.insert(id.clone(), share);
            }
            report
                .writers
                .extend(instance.size_as_writer().map(|acu| (id.clone(), acu)));
        }
        report
    }
}

impl Agent {
    fn local_instances(&self) -> impl Iterator<Item = &InstanceEntry> {
        let has_volume = matches!(self.cluster.stage(), Stage::Newborn | Stage::Ready);
        let instances = self.cluster.instances.iter();
        instances.filter(move |one| has_volume && !one.retired && self.is_local(&one.host))
    }

    /// What another host can give to the writer.
    fn offer_of(&self, host: &str) -> Option<Offer> {
        let report = self.capacity_of_peer(host)?;
        let readers = self
            .cluster
            .readers()
            .filter_map(|one| Some((one, report.instances.get(&one.identity.id)?)));
        let running = readers.filter(|(_, share)| 0 < share.ceiling.steps());
        let best = running.min_by_key(|(reader, _)| reader.tier.unwrap_or(USUAL_TIER));
        let acu = best.map_or(report.free, |(_, share)| share.ceiling.min(report.free + share.needed));
        Some(Offer {
            memory: ByteCount(acu.bytes()),
            reader: best.map(|(reader, _)| reader.name.clone()),
        })
    }

    /// Lets an instance that is about to start begin small if it is serverless, and with its full size otherwise.
    pub(crate) fn prepare_capacity(&self, name: &str) {
        if let Err(error) = self.write_first_capacity(name) {
            tracing::debug!(name, "capacity.prepare: {error:#}");
        }
    }

    fn write_first_capacity(&self, name: &str) -> Result<()> {
        let file = CapacityFile::beside(&self.layout.status_socket(name));
        let class = parameters::read(&self.layout, self.cluster.engine, Some(name))?.class;
        let minimum = self
            .cluster
            .scaling
            .range_of(class.as_deref())
            .map(|range| range.min_acu.bytes());
        if minimum.is_some() != file.read()?.is_some() {
            file.write(minimum)?;
        }
        Ok(())
    }

    pub(crate) fn sample_capacity(&self, scrape: &mut Scrape) {
        if !self.capacity.instances.is_empty() {
            scrape.set(&metrics::MEMORY_BUDGET, &[], self.capacity.budget.bytes());
            scrape.set(&metrics::MEMORY_FREE, &[], self.capacity.free.bytes());
        }
    }
}
