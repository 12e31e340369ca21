//! The rate and the memory of an import and an export, beside `cp` with a sync. The source is in the kernel's cache for both.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Cluster;
use stock_postgresql::{Scratch, Server, run as output};

/// The writes of a command include those of the compactions in this time after it.
const DEFERRED_WORK_TIME: Duration = Duration::from_secs(15);

/// How large.
#[derive(Args)]
pub struct Size {
    /// `pgbench` scale of the source, some 15 MB each.
    #[arg(long, default_value_t = 70)]
    scale: u32,
}

/// Prints a table.
pub fn run(size: &Size) -> Result<()> {
    let scratch = Scratch::new("transfer");
    let source = Server::initdb(
        scratch.path("source"),
        &["--data-checksums"],
        "wal_level = minimal\nmax_wal_senders = 0",
    );
    source.start();
    source.program("pgbench", &["-i", "-I", "dtgp", "-q", "-s", &size.scale.to_string()]);
    let megabytes: f64 = source
        .query("SELECT sum(pg_database_size(oid)) / 1e6 FROM pg_database")
        .parse()?;
    source.stop();
    let cluster = Cluster::prepare("transfer", &[])?.without_reader();
    let mut copy = Command::new("sh");
    copy.args(["-c", "cp -r --reflink=never source/base copy && sync -f copy"])
        .current_dir(scratch.folder());
    let (port, data) = (cluster.port().to_string(), source.data().to_string_lossy());
    let commands = [
        ("`cp` and `sync`", copy),
        (
            "`up --import`, until the endpoint answers",
            cluster.borealis_command(&["up", "--port", &port, "--import", &data]),
        ),
        (
            "`export`",
            cluster.borealis_command(&["export", "--to", &scratch.path("export").to_string_lossy()]),
        ),
    ];
    println!(
        "| {megabytes:.0} MB | Time (s) | Rate (MB/s) | Rate relative to `cp` | Peak memory of the command (MB) | Disk writes relative to the data |\n|---|---|---|---|---|---|"
    );
    let mut baseline = None;
    for (name, command) in commands {
        let written_before = synced_disk_writes(scratch.folder())?;
        let (seconds, peak_bytes) = measure(command)?;
        std::thread::sleep(DEFERRED_WORK_TIME);
        let written = (synced_disk_writes(scratch.folder())? - written_before) / 1e6 / megabytes;
        let (rate, ratio) = (megabytes / seconds, *baseline.get_or_insert(seconds) / seconds);
        println!(
            "| {name} | {seconds:.1} | {rate:.0} | {ratio:.2} | {} | {written:.1} |",
            peak_bytes / 1_000_000
        );
    }
    Ok(())
}

/// The bytes that the whole machine has written to its disks, once the folder's file system is synced.
fn synced_disk_writes(folder: &Path) -> Result<f64> {
    output(Command::new("sync").arg("-f").arg(folder));
    let statistics = std::fs::read_to_string("/proc/vmstat")?;
    let kibibytes = statistics.lines().find_map(|line| line.strip_prefix("pgpgout "));
    Ok(kibibytes.context("pgpgout in /proc/vmstat")?.parse::<f64>()? * 1024.0)
}

/// The seconds that a command takes, and its peak resident memory in bytes.
fn measure(mut command: Command) -> Result<(f64, u64)> {
    let (began, mut peak_kib) = (Instant::now(), 0);
    let mut child = command.stdout(Stdio::null()).spawn()?;
    while child.try_wait()?.is_none() {
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let peak = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
        peak_kib = peak.unwrap_or(0u64).max(peak_kib);
        std::thread::sleep(Duration::from_millis(20));
    }
    ensure!(child.wait()?.success(), "{command:?} has failed");
    Ok((began.elapsed().as_secs_f64(), peak_kib << 10))
}
