//! The kernel's counters for what a system uses.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result};
use harness::{Lines, SOON};
use rustix::process::{Pid, Signal, kill_process};

use super::deployment::Deployment;
use super::figures::{Figure, Figures};
use super::limited_disk::DiskCounts;
use crate::cpu;
use crate::system::output_of;

/// The kinds of process that would not run on the writer's host.
const REMOTE_KINDS: [&str; 2] = ["storage", "standby"];

/// The counters of a system's processes at one moment.
pub struct Processes {
    pub read_at: Instant,
    seconds: cpu::Seconds,
    /// The kind and the context switches of each thread.
    threads: BTreeMap<u32, (String, [f64; 2])>,
}

impl Processes {
    pub fn read(system: &Deployment) -> Processes {
        let (read_at, mut seconds, mut threads) = (Instant::now(), cpu::Seconds::new(), BTreeMap::new());
        for process in cpu::processes(&system.directories()) {
            *seconds.entry(process.kind.clone()).or_default() += process.seconds();
            for (thread, counts) in process.context_switches() {
                threads.insert(thread, (process.kind.clone(), counts));
            }
        }
        Processes {
            read_at,
            seconds,
            threads,
        }
    }

    /// Adds the CPU time and the context switches since `earlier`, divided among so many transactions.
    pub fn charge(&self, earlier: &Processes, transactions: f64, figures: &mut Figures) {
        self.charge_cpu(earlier, transactions, figures);
        for (thread, (kind, counts)) in &self.threads {
            let before = earlier.threads.get(thread).map_or([0.0; 2], |(_, counts)| *counts);
            let [voluntary, involuntary] = [0, 1].map(|index| (counts[index] - before[index]) / transactions);
            figures.add(Figure::WakeUps, voluntary);
            figures.add(Figure::WakeUpsOf(group(kind)), voluntary);
            figures.add(Figure::Preemptions, involuntary);
        }
    }

    /// Adds only the CPU time, which includes processes that have exited.
    pub fn charge_cpu(&self, earlier: &Processes, transactions: f64, figures: &mut Figures) {
        charge_seconds(&cpu::difference(&earlier.seconds, &self.seconds), transactions, figures);
    }
}

/// Adds CPU time, divided among so many transactions.
pub fn charge_seconds(used: &cpu::Seconds, transactions: f64, figures: &mut Figures) {
    for (kind, seconds) in used {
        let microseconds = seconds * 1e6 / transactions;
        figures.add(Figure::Cpu, microseconds);
        figures.add(Figure::CpuOf(group(kind)), microseconds);
        if !REMOTE_KINDS.contains(&kind.as_str()) {
            figures.add(Figure::WriterCpu, microseconds);
        }
    }
}

/// What the report calls a kind of process.
fn group(kind: &str) -> &'static str {
    match kind {
        "postgres" | "mariadbd" => "Database server",
        "instance" => "Instance process",
        "storage" => "Storage nodes",
        "standby" => "Reader or replicas",
        _ => "Proxy and control plane",
    }
}

/// The counters of the disks and the network while no client is connected.
pub struct Traffic {
    /// Requests and bytes. A file system without a block device has none.
    written: Option<[f64; 2]>,
    /// The bytes that each TCP socket has received, by its addresses.
    received: BTreeMap<String, f64>,
}

impl Traffic {
    pub fn read(system: &Deployment) -> Result<Traffic> {
        let mut folders = Vec::from_iter(system.disks.iter().map(|disk| disk.folder()));
        if folders.is_empty() {
            folders.push(system.directories()[0]);
        }
        let add =
            |sum: [f64; 2], folder| DiskCounts::of(folder).map(|own| [sum[0] + own.writes, sum[1] + own.written_bytes]);
        let pids = cpu::processes(&system.directories());
        let owners = Vec::from_iter(pids.iter().map(|process| format!("pid={},", process.pid)));
        let sockets = output_of(Command::new("ss").args(["-tinpHO", "state", "established"]))?;
        let own = sockets
            .lines()
            .filter(|line| owners.iter().any(|owner| line.contains(owner)));
        let received = own.filter_map(|line| {
            let words = Vec::from_iter(line.split_whitespace());
            let bytes = words.iter().find_map(|word| word.strip_prefix("bytes_received:"))?;
            Some((words.get(2..4)?.join(" "), bytes.parse().ok()?))
        });
        Ok(Traffic {
            written: folders.into_iter().try_fold([0.0; 2], add),
            received: received.collect(),
        })
    }

    /// Adds the traffic since `earlier`, divided among so many transactions.
    pub fn charge(&self, earlier: &Traffic, transactions: f64, figures: &mut Figures) {
        if let Some((now, before)) = self.written.zip(earlier.written) {
            figures.add(Figure::DiskWrites, (now[0] - before[0]) / transactions);
            figures.add(Figure::DiskKilobytes, (now[1] - before[1]) / 1e3 / transactions);
        }
        let bytes: f64 = cpu::difference(&earlier.received, &self.received).values().sum();
        figures.add(Figure::NetworkKilobytes, bytes / 1e3 / transactions);
    }
}

/// System calls for a transaction. `next_interval` waits for the end of an interval and returns its rate. `perf` attaches
/// during the first interval and counts during the second, including new threads and processes.
pub fn system_calls(system: &Deployment, mut next_interval: impl FnMut() -> Result<f64>) -> Result<f64> {
    const EVENT: &str = "raw_syscalls:sys_enter";
    let pids = Vec::from_iter(
        cpu::processes(&system.directories())
            .iter()
            .map(|process| process.pid.to_string()),
    );
    // With the normal priority, it would start and stop counting late.
    let mut perf = Command::new("nice")
        .args([
            "-n-20",
            "perf",
            "stat",
            "-x,",
            "-e",
            EVENT,
            "-D-1",
            "--control=fd:0,1",
            "-p",
            &pids.join(","),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut commands = perf.stdin.take().context("perf's input")?;
    let answers = Lines::of(perf.stdout.take().context("perf's output")?);
    let mut send_after_interval = |command: &str| -> Result<(f64, Instant)> {
        let rate = next_interval()?;
        commands.write_all(command.as_bytes())?;
        answers.wait_for("perf's answer", SOON, |_| true)?;
        Ok((rate, Instant::now()))
    };
    let counted = send_after_interval("enable\n").and_then(|(_, began)| {
        let (rate, ended) = send_after_interval("disable\n")?;
        Ok(rate * (ended - began).as_secs_f64())
    });
    kill_process(Pid::from_child(&perf), Signal::INT)?;
    let report = String::from_utf8(perf.wait_with_output()?.stderr)?;
    let line = report.lines().find(|line| line.contains(EVENT));
    let count = line.and_then(|line| line.split(',').next()?.parse::<f64>().ok());
    Ok(count.with_context(|| format!("perf has counted nothing: {report}"))? / counted?)
}
