//! Samples this host's instances once a second, and paused ones less often.

mod host;
mod instance;
mod processes;
mod schedule;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::cluster_cache::ClusterCache;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use control_api::monitoring::Metric;
use control_api::scaling::{Acu, CapacityRange};
use control_api::time::Time;
use daemon_clients::auto_pause::is_instance_paused;
use daemon_clients::scrape::{PendingScrape, Scrape};
use insights::Samplers;
use supervision::Process;

use crate::config::CONCURRENT_SCRAPES_MAX;
use crate::files;
use crate::ring::Sample;
use instance::Reading;
pub use processes::CpuMeter;
use schedule::Schedule;

/// A daemon that takes longer has no sample in this second.
const SCRAPE_TIMEOUT: Duration = Duration::from_millis(800);
/// The storage disks, the other hosts and the backups are sampled at this interval.
const SLOW_INTERVAL_SECONDS: u64 = 5;
/// The other metrics of a database server have no samples during a pause.
const ZERO_WHILE_PAUSED: [Metric; 3] = [Metric::CPUUtilization, Metric::DatabaseConnections, Metric::DBLoad];

/// What the next sample needs from the previous one.
pub struct Collector {
    home: Layout,
    clusters: ClusterCache,
    cpus_count: f64,
    cpu: CpuMeter,
    host_cpu: host::CpuTicks,
    /// By the instance's ID.
    readings: HashMap<String, Reading>,
    schedules: HashMap<String, Schedule>,
    slow_sampled_at: i64,
}

struct Target<'a> {
    layout: &'a Layout,
    cluster: &'a Cluster,
    instance: &'a InstanceEntry,
    is_paused: bool,
    skipped_seconds: u8,
    /// The root of the processes whose CPU time is measured.
    pid: Option<u32>,
}

impl Collector {
    /// A collector for the host's directory.
    pub fn new(home: Layout) -> Result<Collector> {
        let cpus_count = std::thread::available_parallelism()?.get() as f64;
        Ok(Collector {
            home,
            clusters: ClusterCache::default(),
            cpus_count,
            cpu: CpuMeter::default(),
            host_cpu: host::CpuTicks::default(),
            readings: HashMap::new(),
            schedules: HashMap::new(),
            slow_sampled_at: 0,
        })
    }

    /// Waits for the next second to begin, and records its samples. An error concerning one file does not keep the others from being written.
    pub fn sample_next_second(&mut self, samplers: &Samplers) -> Result<()> {
        let elapsed = Duration::new(0, Time::now().0.subsec_nanosecond().unsigned_abs());
        std::thread::sleep(Duration::from_secs(1) - elapsed);
        let (time, hosts, clusters) = (
            Time::now().0.as_second(),
            Hosts::load(&self.home)?,
            self.clusters.clusters(&self.home)?,
        );
        let is_slow_due = SLOW_INTERVAL_SECONDS <= time.abs_diff(self.slow_sampled_at);
        let (targets, memory) = (
            targets(&clusters, hosts.as_ref(), &mut self.schedules, time),
            host::memory()?,
        );
        self.cpu
            .measure(&Vec::from_iter(targets.iter().filter_map(|target| target.pid)))?;
        self.readings.retain(|id, _| self.schedules.contains_key(id));
        let mut outcome = Ok(());
        for batch in targets.chunks(CONCURRENT_SCRAPES_MAX) {
            let pending = Vec::from_iter(batch.iter().map(|target| target.request(is_slow_due)));
            let deadline = Instant::now() + SCRAPE_TIMEOUT;
            for (target, pending) in batch.iter().zip(pending) {
                let Target { cluster, instance, .. } = target;
                let [scrape, backup] = pending.map(|pending| pending?.receive(deadline).ok());
                let mut sample = Sample {
                    is_reader: instance.reader,
                    skipped_seconds: target.skipped_seconds,
                    values: memory.values.clone(),
                };
                let mut reading = self.readings.remove(&instance.identity.id).unwrap_or_default();
                reading.add_daemon(
                    &mut sample,
                    scrape.as_ref(),
                    cluster.series().id().page_bytes() as f64,
                    Instant::now(),
                );
                if target.is_paused {
                    ZERO_WHILE_PAUSED
                        .into_iter()
                        .for_each(|metric| sample.set(metric, Some(0.0)));
                } else if let Some((at, counters)) = samplers.counters(target.layout.name(), &instance.name) {
                    reading.add_engine(&mut sample, &counters, at);
                }
                self.add_surroundings(&mut sample, target);
                if target.is_backup_due(is_slow_due) {
                    add_backup(&mut sample, backup);
                }
                if let Some((scrape, range)) = scrape.zip(cluster.scaling.capacity) {
                    add_capacity(&mut sample, &scrape, range);
                }
                self.readings.insert(instance.identity.id.clone(), reading);
                outcome = outcome.and(files::record(
                    &self.home,
                    &cluster.identity.id,
                    instance.identity.lineage(),
                    time,
                    &sample,
                ));
            }
        }
        if is_slow_due {
            self.slow_sampled_at = time;
            let mut sample = host::sample(
                &self.home,
                &clusters[0].1,
                hosts.as_ref(),
                Instant::now() + SCRAPE_TIMEOUT,
            )?;
            sample.set(Metric::HostCPUUtilization, self.host_cpu.busy_percent());
            files::record(&self.home, files::HOST, files::HOST, time, &sample)?;
        }
        outcome
    }

    /// Adds what neither the instance process nor its server reports.
    fn add_surroundings(&self, sample: &mut Sample, target: &Target<'_>) {
        let busy_cpus = target.pid.and_then(|pid| self.cpu.busy_cpus(pid));
        sample.set(
            Metric::CPUUtilization,
            busy_cpus.map(|busy| (100.0 * busy / self.cpus_count).min(100.0)),
        );
        let space = host::space(&target.layout.directory().join("instances"));
        sample.set(Metric::FreeLocalStorage, space.map(|space| space.free_bytes));
    }
}

impl Target<'_> {
    /// The backup process runs beside the writer, and has an address while the cluster is backed up.
    fn is_backup_due(&self, is_slow_due: bool) -> bool {
        (is_slow_due || self.is_paused) && !self.instance.reader && self.cluster.metrics.contains_key("backup")
    }

    /// Requests the metrics of the instance process and of the backup process.
    fn request(&self, is_slow_due: bool) -> [Option<PendingScrape>; 2] {
        let daemons = [
            Some(self.instance.name.as_str()),
            self.is_backup_due(is_slow_due).then_some("backup"),
        ];
        daemons.map(|daemon| PendingScrape::send(self.layout, self.cluster, daemon?).ok())
    }
}

fn add_capacity(sample: &mut Sample, scrape: &Scrape, range: CapacityRange) {
    let bytes = scrape.value("instance_capacity_bytes");
    let acu = bytes.map(|bytes| f64::from(Acu::within(bytes as u64)));
    sample.set(Metric::ServerlessDatabaseCapacity, acu);
    // An instance exceeds a lowered maximum until it has shrunk.
    let percent = acu.map(|acu| (100.0 * acu / f64::from(range.max_acu)).min(100.0));
    sample.set(Metric::ACUUtilization, percent);
}

fn add_backup(sample: &mut Sample, scrape: Option<Scrape>) {
    sample.set(Metric::BackupAvailable, Some(scrape.is_some().into()));
    if let Some(scrape) = scrape {
        sample.set(Metric::BackupAge, scrape.value("backup_age_seconds"));
        sample.set(
            Metric::BackupRetentionPeriodStorageUsed,
            scrape.value("backup_stored_bytes"),
        );
    }
}

/// The instances that should be running on this host, and whose sample is due.
fn targets<'a>(
    clusters: &'a [(Layout, Cluster)],
    hosts: Option<&Hosts>,
    schedules: &mut HashMap<String, Schedule>,
    time: i64,
) -> Vec<Target<'a>> {
    let (mut targets, mut previous) = (Vec::new(), std::mem::take(schedules));
    for (layout, cluster) in clusters.iter().filter(|(_, cluster)| cluster.serves()) {
        for instance in cluster
            .instances
            .iter()
            .filter(|one| !one.retired && hosts::is_local(hosts, &one.host))
        {
            let (id, is_paused) = (&instance.identity.id, is_instance_paused(layout, &instance.name));
            let schedule = schedules
                .entry(id.clone())
                .or_insert(previous.remove(id).unwrap_or_default());
            let Some(skipped_seconds) = schedule.step(time, is_paused) else {
                continue;
            };
            let pid =
                Process::from_file(&layout.pid_file(&instance.name), layout.directory()).map(|process| process.pid());
            targets.push(Target {
                layout,
                cluster,
                instance,
                is_paused,
                skipped_seconds,
                pid: pid.filter(|_| !is_paused),
            });
        }
    }
    targets
}
