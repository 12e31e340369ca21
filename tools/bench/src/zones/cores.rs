//! Gives the writer one CPU of its own, and everything else the other CPUs.

use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, Result};
use harness::hosts::DISK;
use rustix::io::Errno;
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::zone::Zone;
use crate::cpu;

/// The CPUs that the benchmark was started with. The first one is the writer's.
pub static CPUS: LazyLock<Vec<usize>> = LazyLock::new(|| {
    let allowed = sched_getaffinity(None).expect("a process may read its own affinity");
    (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu)).collect()
});

/// The processes of the writer's zone, except for its storage nodes.
pub fn writer_processes(zone: &Zone) -> Result<Vec<u32>> {
    let mut pids = zone.cgroup.processes()?;
    let all = cpu::processes(&[Path::new(DISK)]);
    pids.retain(|pid| !all.iter().any(|one| one.pid == *pid && one.kind == "storage"));
    Ok(pids)
}

/// Processes that start later inherit the CPUs of their parents.
pub fn separate(writer_zone: &Zone) -> Result<()> {
    let (writer, (own, others)) = (writer_processes(writer_zone)?, CPUS.split_at(1));
    assign(|pid| if writer.contains(&pid) { own } else { others })
}

pub fn share() -> Result<()> {
    assign(|_| &CPUS)
}

/// The benchmark has its own PID namespace, so `/proc` lists only its processes.
fn assign<'a>(cpus_of: impl Fn(u32) -> &'a [usize]) -> Result<()> {
    for pid in numbered_entries("/proc") {
        let mut set = CpuSet::new();
        cpus_of(pid).iter().for_each(|cpu| set.set(*cpu));
        for thread in numbered_entries(&format!("/proc/{pid}/task")) {
            match sched_setaffinity(Pid::from_raw(thread.cast_signed()), &set) {
                Ok(()) | Err(Errno::SRCH) => {}
                Err(error) => return Err(error).with_context(|| format!("set the CPUs of process {pid}")),
            }
        }
    }
    Ok(())
}

/// A process that has exited has no entries.
fn numbered_entries(folder: &str) -> Vec<u32> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}
