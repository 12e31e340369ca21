//! The metrics of the host: its CPUs, memory and disks, and its connections to the other hosts.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use cluster_config::setup::configuration;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use control_api::monitoring::Metric;
use daemon_clients::keys;
use daemon_clients::scrape::PendingScrape;

use crate::ring::Sample;

/// The space of a file system, without what is reserved for root.
pub(super) struct Space {
    pub(super) free_bytes: f64,
    used_bytes: f64,
    reserve_bytes: f64,
}

/// The clock ticks that all CPUs have counted: the idle ones, and all.
#[derive(Default)]
pub(super) struct CpuTicks(Option<[u64; 2]>);

impl CpuTicks {
    /// The busy share since the previous call. The fourth and fifth columns of `/proc/stat` are idle time, and the first eight are disjoint.
    pub(super) fn busy_percent(&mut self) -> Option<f64> {
        let text = std::fs::read_to_string("/proc/stat").ok()?;
        let ticks = Vec::from_iter(
            text.split_whitespace()
                .skip(1)
                .take(8)
                .map_while(|word| word.parse::<u64>().ok()),
        );
        let now = [ticks.get(3..5)?.iter().sum(), ticks.iter().sum()];
        let before = self.0.replace(now)?;
        let [idle, all] = [0, 1].map(|index| now[index].saturating_sub(before[index]) as f64);
        Some(100.0 * (1.0 - idle / all))
    }
}

impl Space {
    fn percent_without(&self, reserve_bytes: f64) -> f64 {
        100.0 * self.used_bytes / (self.used_bytes + (self.free_bytes - reserve_bytes).max(0.0))
    }
}

/// The metrics that all instances of the host have in common.
pub(super) fn memory() -> Result<Sample> {
    let text = std::fs::read_to_string("/proc/meminfo").context("read /proc/meminfo")?;
    let bytes = |name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        Some(rest.split_whitespace().next()?.parse::<f64>().ok()? * 1024.0)
    };
    let mut sample = Sample::default();
    sample.set(Metric::FreeableMemory, bytes("MemAvailable:"));
    sample.set(
        Metric::SwapUsage,
        bytes("SwapTotal:")
            .zip(bytes("SwapFree:"))
            .map(|(total, free)| total - free),
    );
    Ok(sample)
}

/// `None` if the directory does not exist yet, or its disk has failed.
pub(super) fn space(directory: &Path) -> Option<Space> {
    let system = rustix::fs::statvfs(directory).ok()?;
    let bytes = |blocks: u64| blocks as f64 * system.f_frsize as f64;
    Some(Space {
        free_bytes: bytes(system.f_bavail),
        used_bytes: bytes(system.f_blocks) - bytes(system.f_bfree),
        reserve_bytes: units::disk_reserve_bytes(system.f_blocks.saturating_mul(system.f_frsize)) as f64,
    })
}

/// The metrics that belong to no cluster. `first` lists the storage nodes.
pub(super) fn sample(home: &Layout, first: &Cluster, hosts: Option<&Hosts>, deadline: Instant) -> Result<Sample> {
    let (mut sample, mut spaces) = (Sample::default(), Vec::new());
    for node in first.storage.iter().filter(|node| hosts::is_local(hosts, &node.host)) {
        spaces.extend(space(&configuration::of_storage(home, first, &node.name)?.directory));
    }
    let fullest = |percent: fn(&Space) -> f64| spaces.iter().map(percent).reduce(f64::max);
    sample.set(
        Metric::StorageDiskUtilization,
        fullest(|space| space.percent_without(0.0)),
    );
    sample.set(
        Metric::StorageCapacityUtilization,
        fullest(|space| space.percent_without(space.reserve_bytes)),
    );
    sample.set(
        Metric::UnexportedMasterKeys,
        Some(keys::generated::unexported(home)?.len() as f64),
    );
    if let Some(hosts) = hosts {
        // Without its gateway, this host reaches no other.
        let gateway = PendingScrape::send(home, first, "gateway").and_then(|pending| pending.receive(deadline));
        let reachable: f64 = gateway
            .iter()
            .flat_map(|scrape| scrape.values("gateway_host_reachable"))
            .sum();
        sample.set(
            Metric::UnreachableHosts,
            Some((hosts.others().count() as f64 - reachable).max(0.0)),
        );
    }
    Ok(sample)
}
