//! Feeds the policy of one serverless instance, and applies its capacity to memory and CPU.

use std::time::Instant;

use cluster_config::capacity::{CapacityConfig, Share};
use compute::capacity::CapacityFile;
use compute::status::InstanceStatus;
use control_api::scaling::{Acu, CapacityRange, InstanceCapacity};
use planner::relocation::Shortage;
use scaling::budget::Claim;
use scaling::capacity::{Driver, Load, Scaler};
use scaling::cpu::{cpus_of, cpus_per_acu};
use units::ByteCount;

use super::cgroup::Cgroups;

/// What a host has for its instances.
#[derive(Clone, Copy)]
pub(super) struct HostSize {
    pub(super) memory: Acu,
    cpus: f64,
}

pub(super) struct Serverless {
    scaler: Scaler,
    /// The origin of the policy's clock.
    began: Instant,
    file: CapacityFile,
    /// What the file says, or why it could not be written.
    written: Option<Result<Acu, String>>,
    assigned: Acu,
    /// The size to which the running server can grow.
    ceiling: Option<Acu>,
    /// The last sample's time and count of pages.
    pages_read: Option<(Instant, u64)>,
    cpu_limit: Option<CpuLimit>,
    /// Since when it has had less than its own load needs.
    pub(super) short_since: Option<Instant>,
}

/// The last attempt to limit a server's CPU.
struct CpuLimit {
    server: u32,
    cpus: f64,
    failure: Option<String>,
}

impl HostSize {
    pub(super) fn of(config: &CapacityConfig) -> HostSize {
        HostSize {
            memory: config.budget(),
            cpus: std::thread::available_parallelism().map_or(1, usize::from) as f64,
        }
    }
}

impl Serverless {
    pub(super) fn new(range: CapacityRange, file: CapacityFile) -> Serverless {
        Serverless {
            scaler: Scaler::new(range),
            began: Instant::now(),
            file,
            written: None,
            assigned: Acu::ZERO,
            ceiling: None,
            pages_read: None,
            cpu_limit: None,
            short_since: None,
        }
    }

    pub(super) fn assigned(&self) -> Acu {
        self.assigned
    }

    pub(super) fn set_range(&mut self, range: CapacityRange) {
        self.scaler.set_range(range);
    }

    pub(super) fn inherit(&mut self, acu: Acu) {
        self.scaler.inherit(acu, self.began.elapsed());
    }

    pub(super) fn observe(
        &mut self,
        status: &InstanceStatus,
        busy_cpus: Option<f64>,
        page_bytes: usize,
        host: HostSize,
    ) {
        let previous = self.pages_read.replace((Instant::now(), status.pages_read));
        self.ceiling = status
            .memory
            .map(|memory| Acu::within(memory.capacity_bytes_max).max(Acu::MIN));
        let (Some(memory), Some(busy_cpus), Some((sampled_at, pages_read))) = (status.memory, busy_cpus, previous)
        else {
            return;
        };
        let missed_bytes = status.pages_read.saturating_sub(pages_read) as f64 * page_bytes as f64;
        let load = Load {
            capacity: memory.capacity_bytes.map_or(self.assigned, Acu::within),
            busy_cpus,
            cpu_limit: self.enforced_cpus().filter(|cpus| *cpus < host.cpus),
            cpus_per_acu: cpus_per_acu(host.cpus, host.memory),
            backends: status.backends,
            cacheable_bytes: memory.cacheable_bytes,
            cached_bytes: memory.cached_bytes,
            missed_bytes_per_second: missed_bytes / sampled_at.elapsed().as_secs_f64(),
        };
        self.scaler.observe(load, self.began.elapsed());
    }

    pub(super) fn claim(&self, followed: Acu) -> Claim {
        let range = self.scaler.range();
        Claim {
            minimum: range.min_acu,
            own: self.scaler.target(),
            followed: followed.min(range.max_acu),
            ceiling: self.ceiling.unwrap_or(Acu::MAX),
        }
    }

    /// With zero, no server runs, and the next one begins at the minimum.
    pub(super) fn assign(&mut self, acu: Acu) {
        if acu == Acu::ZERO {
            self.scaler = Scaler::new(self.scaler.range());
        }
        let size = if acu == Acu::ZERO { self.scaler.target() } else { acu };
        if self.written != Some(Ok(size)) {
            let written = self.file.write(Some(size.bytes()));
            self.written = Some(written.map(|()| size).map_err(|error| error.to_string()));
        }
        if self.written == Some(Ok(size)) {
            self.assigned = acu;
        }
        let is_short = size < self.scaler.target() && self.scaler.driver() != Driver::ScalingDown;
        self.short_since = is_short.then(|| self.short_since.unwrap_or_else(Instant::now));
    }

    /// A limit that has failed is tried again when the capacity or the server changes.
    pub(super) fn limit_cpu(
        &mut self,
        cgroups: &Result<Cgroups, String>,
        id: &str,
        server: Option<u32>,
        host: HostSize,
    ) {
        let cpus = cpus_of(self.assigned, host.cpus, host.memory);
        let last = self.cpu_limit.take();
        let Some(server) = server.filter(|_| Acu::ZERO < self.assigned) else {
            return;
        };
        let unchanged = last.filter(|last| (last.server, last.cpus) == (server, cpus));
        self.cpu_limit = unchanged.or_else(|| {
            let failure = match cgroups {
                Ok(cgroups) => cgroups.limit(id, server, cpus).err().map(|error| format!("{error:#}")),
                Err(reason) => Some(reason.clone()),
            };
            Some(CpuLimit { server, cpus, failure })
        });
    }

    /// A shortage that the host causes. One that a restart would end is none.
    pub(super) fn shortage(&self, host: HostSize) -> Option<Shortage> {
        let since = self.short_since.filter(|_| !self.needs_restart(host))?;
        let sizes = [self.assigned, self.scaler.range().min_acu, self.scaler.target()];
        let [assigned, minimum, wanted] = sizes.map(|acu| ByteCount(acu.bytes()));
        Some(Shortage {
            assigned,
            minimum,
            wanted,
            duration: since.elapsed(),
        })
    }

    pub(super) fn describe(&self, followed: Acu, host: HostSize) -> Share {
        let capacity = InstanceCapacity {
            acu: Some(self.assigned),
            reason: Some(self.reason(self.claim(followed), host)),
            cpu_limit: self.enforced_cpus(),
            cpu_unlimited_because: self.cpu_limit.as_ref().and_then(|limit| limit.failure.clone()),
            ..InstanceCapacity::default()
        };
        Share {
            capacity,
            needed: self.assigned.min(self.scaler.target()),
            ceiling: self.ceiling.unwrap_or_default(),
            ..Share::default()
        }
    }

    fn reason(&self, claim: Claim, host: HostSize) -> String {
        let wanted = claim.own.max(claim.followed);
        if let Some(Err(error)) = &self.written {
            return format!("the capacity cannot be changed: {error}");
        }
        if Acu::ZERO < self.assigned && self.assigned < wanted {
            return match self.needs_restart(host) {
                true => format!("{wanted} ACU need a restart"),
                false => format!("the host lacks the memory for {wanted} ACU"),
            };
        }
        let reason = match self.scaler.driver() {
            _ if self.assigned == Acu::ZERO => "no server runs",
            _ if claim.own < claim.followed => "the writer's size",
            Driver::Minimum => "minimum",
            Driver::Cpu => "CPU",
            Driver::Connections => "connections",
            Driver::WorkingSet => "working set",
            Driver::ScalingDown => "scaling down",
        };
        reason.to_owned()
    }

    fn needs_restart(&self, host: HostSize) -> bool {
        self.ceiling == Some(self.assigned) && self.assigned < host.memory
    }

    fn enforced_cpus(&self) -> Option<f64> {
        Some(self.cpu_limit.as_ref().filter(|limit| limit.failure.is_none())?.cpus)
    }
}
