//! Observes one instance of this host, whether it is serverless or of a fixed size.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::capacity::Share;
use cluster_config::parameters;
use cluster_records::layout::{InstanceEntry, USUAL_TIER};
use compute::capacity::CapacityFile;
use compute::status::{InstanceStatus, MemoryStatus};
use compute_postgresql::config::Managed;
use control_api::scaling::Acu;
use daemon_clients::probe::{ProbeError, instance_status};
use monitoring::CpuMeter;
use scaling::budget::{Claim, FOLLOWING_TIER_MAX};
use tokio::task::{JoinHandle, spawn_local};

use super::cgroup::Cgroups;
use super::serverless::{HostSize, Serverless};
use crate::state::Shared;

/// How often settings are read, and instances of a fixed size are asked.
pub(super) const SLOW_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Instance {
    pub(super) cluster: Shared,
    entry: InstanceEntry,
    file: CapacityFile,
    managed: Managed,
    /// The generation of the desired state at which `managed` was read, and when.
    configured: Option<(u64, Instant)>,
    is_meant_to_run: bool,
    request: Option<JoinHandle<Result<InstanceStatus, ProbeError>>>,
    /// The last answer. An instance that is not running has the default.
    status: Option<InstanceStatus>,
    has_new_status: bool,
    pub(super) serverless: Option<Serverless>,
}

impl Instance {
    pub(super) fn new(cluster: Shared, entry: &InstanceEntry) -> Instance {
        let file = CapacityFile::beside(&cluster.borrow().layout.status_socket(&entry.name));
        Instance {
            cluster,
            entry: entry.clone(),
            file,
            managed: Managed::default(),
            configured: None,
            is_meant_to_run: false,
            request: None,
            status: None,
            has_new_status: false,
            serverless: None,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.entry.name
    }

    pub(super) fn is_writer(&self) -> bool {
        !self.entry.reader
    }

    /// Takes the present role and settings, and sends the next request for the status if it is due.
    pub(super) fn follow(&mut self, entry: &InstanceEntry) -> Result<()> {
        let agent = self.cluster.borrow();
        if let Some(serverless) = self.serverless.as_mut().filter(|_| self.entry.reader && !entry.reader) {
            serverless.inherit(agent.writer_acu);
        }
        self.entry.clone_from(entry);
        self.is_meant_to_run = !agent.cluster.is_stopped && !agent.cluster.stopped.contains(&entry.name);
        let is_stale = |(generation, at): (u64, Instant)| match &self.status {
            _ if generation != agent.cluster.generation => true,
            Some(status) if status.is_paused => !agent.is_auto_paused(),
            _ => SLOW_INTERVAL <= at.elapsed(),
        };
        let is_due = self.configured.is_none_or(is_stale);
        if self.request.is_none() && (is_due || self.claim().is_some()) {
            let (layout, name) = (agent.layout.clone(), entry.name.clone());
            self.request = Some(spawn_local(async move { instance_status(&layout, &name).await }));
        }
        if is_due {
            self.configured = Some((agent.cluster.generation, Instant::now()));
            self.managed = parameters::read(&agent.layout, agent.cluster.engine, Some(&entry.name))?;
            if agent.cluster.scaling.range_of(self.managed.class.as_deref()).is_none() {
                self.serverless = None;
                self.file.write(None)?;
            }
        }
        Ok(())
    }

    /// An instance that is too slow to answer keeps its last status.
    pub(super) async fn receive_status(&mut self, deadline: tokio::time::Instant) {
        let Some(request) = &mut self.request else { return };
        let Ok(answer) = tokio::time::timeout_at(deadline, request).await else {
            return;
        };
        self.request = None;
        match answer.expect("the request is not aborted, and does not panic") {
            Ok(status) => (self.status, self.has_new_status) = (Some(status), true),
            Err(ProbeError::NotRunning) => self.status = Some(InstanceStatus::default()),
            Err(error) => tracing::debug!(name = self.entry.name, %error, "capacity.sample"),
        }
    }

    /// The server's first process, if the instance is serverless.
    pub(super) fn serverless_server(&self) -> Option<u32> {
        self.serverless.as_ref().and(self.status.as_ref()?.postmaster_pid)
    }

    /// Passes the range and the latest status to the policy.
    pub(super) fn observe(&mut self, cpu_meter: &CpuMeter, host: HostSize) {
        let agent = self.cluster.borrow();
        let range = agent.cluster.scaling.range_of(self.managed.class.as_deref());
        let Some((range, status)) = range.zip(self.status.as_ref()) else {
            return;
        };
        let serverless = self.serverless.get_or_insert_with(|| {
            let mut serverless = Serverless::new(range, self.file.clone());
            let predecessor = if self.entry.reader { Acu::ZERO } else { agent.writer_acu };
            serverless.inherit(status.memory.map_or(predecessor, size_in_use));
            serverless
        });
        serverless.set_range(range);
        if std::mem::take(&mut self.has_new_status) {
            let busy_cpus = status.postmaster_pid.and_then(|pid| cpu_meter.busy_cpus(pid));
            serverless.observe(status, busy_cpus, agent.cluster.series().id().page_bytes(), host);
        }
    }

    /// What a running serverless instance asks of the host.
    pub(super) fn claim(&self) -> Option<Claim> {
        let serverless = self.serverless.as_ref().filter(|_| self.runs())?;
        Some(serverless.claim(self.followed()))
    }

    /// What an instance of a fixed size takes from the budget. Without a class, its caches release memory when the host is
    /// short of it, so only their contents count.
    pub(super) fn fixed_bytes(&self) -> u64 {
        let cached = || Some(self.status.as_ref()?.memory?.cached_bytes);
        let bytes = self.managed.memory_bytes.or_else(cached);
        bytes.filter(|_| self.serverless.is_none() && self.runs()).unwrap_or(0)
    }

    /// The size that readers follow, if this is the writer.
    pub(super) fn size_as_writer(&self) -> Option<Acu> {
        let size = self.serverless.as_ref().map(Serverless::assigned);
        size.or(self.managed.memory_bytes.map(Acu::within))
            .filter(|_| self.is_writer())
    }

    /// Gives a serverless instance this capacity, and describes it.
    pub(super) fn assign(&mut self, acu: Acu, host: HostSize, cgroups: &Result<Cgroups, String>) -> Option<Share> {
        let (followed, server) = (self.followed(), self.serverless_server());
        let (agent, name) = (self.cluster.borrow(), &self.entry.name);
        let serverless = self.serverless.as_mut()?;
        let previous = serverless.assigned();
        serverless.assign(acu);
        serverless.limit_cpu(cgroups, &self.entry.identity.id, server, host);
        let mut share = serverless.describe(followed, host);
        if previous != serverless.assigned() {
            tracing::info!(cluster = agent.layout.name(), name, %previous, %acu, reason = share.capacity.reason, "capacity.change");
        }
        (share.capacity.name, share.capacity.is_writer) = (name.clone(), !self.entry.reader);
        share.capacity.class.clone_from(&self.managed.class);
        share.generation = self.configured.map_or(0, |(generation, _)| generation);
        Some(share)
    }

    /// The instance has left this host, or no cluster is serverless any more.
    pub(super) fn release(self) {
        if let Err(error) = self.file.write(None) {
            tracing::error!(name = self.entry.name, %error, "capacity.release: it keeps its size until it restarts");
        }
    }

    fn runs(&self) -> bool {
        self.is_meant_to_run && self.status.as_ref().is_some_and(|status| !status.is_paused)
    }

    fn followed(&self) -> Acu {
        let follows = self.entry.reader && self.entry.tier.unwrap_or(USUAL_TIER) <= FOLLOWING_TIER_MAX;
        if follows {
            self.cluster.borrow().writer_acu
        } else {
            Acu::ZERO
        }
    }
}

/// The capacity that an earlier agent has assigned, or else one that holds what the server has cached.
fn size_in_use(memory: MemoryStatus) -> Acu {
    let filled = memory.cached_bytes as f64 / memory.cacheable_bytes.max(1) as f64;
    Acu::covering(
        memory
            .capacity_bytes
            .unwrap_or((filled * memory.capacity_bytes_max as f64) as u64),
    )
}
