//! What a system has used so far, and what one operation costs.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use harness::hosts::DISK;

use super::cores::{CPUS, writer_processes};
use super::figures::{Figure, Figures};
use super::limited_disk::DiskCounts;
use super::system::{StorageReads, System};
use crate::cpu::{self, Process};
use crate::machine::CpuTimes;

/// These words are on the command lines of the processes that emulate disks and links.
const EMULATORS: [&str; 2] = ["serve-disk", "delay_line"];
/// With fewer pages, the readers' own reads would dominate the ratio.
const RATIO_PAGES_MIN: f64 = 500.0;
const SERVER: &str = "Database server";
const WRITER_DAEMONS: &str = "The writer's other daemons";
const STORAGE: &str = "Storage nodes";
const OTHER_ZONES: &str = "Replicas and the other zones' daemons";
const EMULATION: &str = "Emulation, not in the total";

pub struct Counters {
    pub read_at: Instant,
    seconds: BTreeMap<&'static str, f64>,
    /// The voluntary context switches of each backend that is connected to the data set.
    sleeps: BTreeMap<u32, f64>,
    /// The same for each thread of the system.
    wake_ups: BTreeMap<u32, f64>,
    storage_reads: Option<StorageReads>,
    checkpoints_count: Option<f64>,
    disks: Vec<DiskCounts>,
    /// The writer's CPU, and all others together.
    cpus: [CpuTimes; 2],
    process_bytes: u64,
}

impl Counters {
    pub fn read(system: &System, database: &str) -> Result<Counters> {
        let (read_at, zones) = (Instant::now(), system.zones());
        let cpus = [CpuTimes::of(&CPUS[..1])?, CpuTimes::of(&CPUS[1..])?];
        let disks = zones.iter().map(|zone| zone.disk.counts()).collect::<Result<_>>()?;
        let (writer, mut sleeps, mut wake_ups) = (writer_processes(&zones[0])?, BTreeMap::new(), BTreeMap::new());
        let mut seconds = BTreeMap::from([(EMULATION, cpu::total(&EMULATORS.map(Path::new)))]);
        for process in cpu::processes(&[Path::new(DISK)]) {
            let group = match (process.kind.as_str(), writer.contains(&process.pid)) {
                ("storage", _) => STORAGE,
                ("postgres" | "mariadbd" | "mysqld", true) => SERVER,
                (_, true) => WRITER_DAEMONS,
                (_, false) => OTHER_ZONES,
            };
            *seconds.entry(group).or_default() += process.seconds();
            let threads = process.context_switches().into_iter();
            let threads = Vec::from_iter(threads.map(|(thread, [voluntary, _])| (thread, voluntary)));
            if group == SERVER && is_connected_to(&process, database) {
                sleeps.extend(threads.clone());
            }
            wake_ups.extend(threads);
        }
        Ok(Counters {
            read_at,
            seconds,
            sleeps,
            wake_ups,
            storage_reads: system.servers.storage_reads(zones)?,
            checkpoints_count: system.servers.checkpoints_count(zones)?,
            disks,
            cpus,
            process_bytes: zones[0].cgroup.process_bytes()?,
        })
    }

    /// The figures of the operations since `earlier`.
    pub fn since(&self, earlier: &Counters, operations: f64) -> Figures {
        let (mut figures, elapsed) = (Figures::default(), (self.read_at - earlier.read_at).as_secs_f64());
        for (group, seconds) in &self.seconds {
            let microseconds = (seconds - earlier.seconds.get(group).unwrap_or(&0.0)).max(0.0) * 1e6 / operations;
            figures.add(Figure::CpuOf(group), microseconds);
            if *group != EMULATION {
                figures.add(Figure::Cpu, microseconds);
            }
        }
        for (figure, now, before) in [
            (Figure::BackendSleeps, &self.sleeps, &earlier.sleeps),
            (Figure::WakeUps, &self.wake_ups, &earlier.wake_ups),
        ] {
            for (thread, count) in now {
                figures.add(figure, (count - before.get(thread).unwrap_or(&0.0)) / operations);
            }
        }
        if let Some((now, before)) = self.storage_reads.zip(earlier.storage_reads) {
            let pages = now.pages - before.pages;
            figures.add(Figure::PagesRead, pages / operations);
            if RATIO_PAGES_MIN <= pages {
                figures.add(Figure::LayerBlocks, (now.layer_blocks - before.layer_blocks) / pages);
            }
        }
        if let Some((now, before)) = self.checkpoints_count.zip(earlier.checkpoints_count) {
            figures.add(Figure::Checkpoints, now - before);
        }
        let mut busiest_requests = 0.0_f64;
        for (now, before) in self.disks.iter().zip(&earlier.disks) {
            let (reads, writes) = (now.reads - before.reads, now.writes - before.writes);
            busiest_requests = busiest_requests.max(reads + writes);
            figures.add(Figure::DiskReads, reads / operations);
            figures.add(
                Figure::DiskReadKilobytes,
                (now.read_bytes - before.read_bytes) / 1e3 / operations,
            );
            figures.add(Figure::DiskWrites, writes / operations);
            figures.add(
                Figure::DiskKilobytes,
                (now.written_bytes - before.written_bytes) / 1e3 / operations,
            );
        }
        figures.add(Figure::BusiestIops, busiest_requests / elapsed);
        for (index, figure) in [Figure::WriterCpuBusy, Figure::OtherCpusBusy].into_iter().enumerate() {
            figures.add(figure, 100.0 * earlier.cpus[index].shares_until(&self.cpus[index]).0);
        }
        figures.add(Figure::ProcessMebibytes, (self.process_bytes >> 20) as f64);
        figures
    }
}

/// A backend has its database in its title. One that has exited has no title.
fn is_connected_to(process: &Process, database: &str) -> bool {
    let title = std::fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
    String::from_utf8_lossy(&title).split(' ').any(|word| word == database)
}
