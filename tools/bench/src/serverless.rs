//! How fast capacity follows the load, how fast a paused cluster resumes, and what paused clusters cost.

use std::fmt::Write;
use std::io::BufReader;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use harness::{Cluster, SOON, Session};
use serde_json::Value;

use crate::cpu;
use crate::machine::Machine;
use crate::spread::{median, spread};

const ACU_BYTES: f64 = 2_147_483_648.0;
const ACCOUNTS_PER_SCALE: u64 = 100_000;
/// The `pgbench` scale of a working set that fits into 0.5 ACU.
const SMALL_SCALE: u64 = 10;
/// The share of the full throughput that a burst has to reach.
const FULL_SPEED: f64 = 0.9;
/// The storage nodes and the writer still exchange messages for this long after a pause.
const SETTLING_TIME: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(5);
const LOOKUP: &str = "SELECT aid FROM pgbench_accounts WHERE aid = 77777";

/// What is measured, and at which sizes.
#[derive(Args)]
pub struct Sizes {
    /// Only these parts, separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// `pgbench` scale, about 15 MB each.
    #[arg(long, default_value_t = 200)]
    scale: u64,
    /// The maximum capacity in ACU.
    #[arg(long, default_value_t = 4.0)]
    max_acu: f64,
    /// Rounds of resizes, bursts and new readers.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The length of a burst in seconds.
    #[arg(long, default_value_t = 6)]
    burst_seconds: u32,
    /// Resumes for each kind of client.
    #[arg(long, default_value_t = 7)]
    resumes: usize,
    /// The number of paused clones.
    #[arg(long, default_value_t = 50)]
    clones: usize,
    /// For how many seconds their CPU time is measured.
    #[arg(long, default_value_t = 20)]
    idle_seconds: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Resize,
    Burst,
    Reader,
    Resume,
    Idle,
}

/// Measures with the loaded cluster, and returns rows of the table.
type Measurement = fn(&Cluster, &Sizes) -> Result<String>;

const WITH_DATA: [(Part, Measurement); 4] = [
    (Part::Resize, resizes),
    (Part::Burst, bursts),
    (Part::Reader, new_readers),
    (Part::Resume, resumes),
];

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, mut report) = (Machine::observe()?, String::new());
    let is_wanted = |part: &Part| sizes.only.is_empty() || sizes.only.contains(part);
    if WITH_DATA.iter().any(|(part, _)| is_wanted(part)) {
        let cluster = Cluster::up_without_reader("serverless", &[])?;
        cluster.pgbench(&["-i", "-q", "-s", &sizes.scale.to_string()])?;
        cpu::wait_for_rest(cluster.directory());
        let size = cluster.sql("SELECT pg_size_pretty(pg_database_size(current_database()))")?;
        writeln!(
            report,
            "`pgbench` scale {} ({size}). All times are in seconds.\n",
            sizes.scale
        )?;
        report += "| Measurement | Rounds | Median | Least | Most | Target |\n|---|---:|---:|---:|---:|---:|\n";
        for (_, measure) in WITH_DATA.iter().filter(|(part, _)| is_wanted(part)) {
            let rows = measure(&cluster, sizes)?;
            print!("{rows}");
            report += &rows;
        }
    }
    if is_wanted(&Part::Idle) {
        report += &paused_clones(sizes)?;
    }
    machine.publish("Serverless capacity", &report)
}

/// An infinite time stands for a round that did not get there.
fn row(name: &str, seconds: &[f64], target: f64) -> Result<String> {
    let all = spread(seconds).context("no round was run")?;
    let cells = [all.median, all.least, all.most].map(|time| match time.is_finite() {
        true => format!("{time:.2}"),
        false => "not reached".to_owned(),
    });
    Ok(format!(
        "| {name} | {} | {} | {target} |\n",
        seconds.len(),
        cells.join(" | ")
    ))
}

/// Polls the writer's status socket, which costs much less than a command.
fn wait_for_writer(cluster: &Cluster, what: &str, condition: impl Fn(&Value) -> bool) -> Result<()> {
    let began = Instant::now();
    loop {
        let stream = UnixStream::connect(cluster.directory().join("run/instance-1.status"))?;
        let status: Value = serde_json::from_reader(BufReader::new(stream))?;
        if condition(&status) {
            return Ok(());
        }
        ensure!(began.elapsed() < SOON, "waited in vain for {what}: {status}");
        std::thread::sleep(POLL);
    }
}

/// The seconds from the start of the command until the server has that size.
fn resize(cluster: &Cluster, acu: f64) -> Result<f64> {
    let began = Instant::now();
    cluster.borealis(&["capacity", &acu.to_string()])?;
    wait_for_writer(cluster, "a resize", |status| {
        status["memory"]["capacity_bytes"] == (acu * ACU_BYTES) as u64
    })?;
    Ok(began.elapsed().as_secs_f64())
}

/// An index scan fills the shared buffers, which a sequential scan avoids.
fn fill_caches(cluster: &Cluster, accounts: u64) -> Result<()> {
    let scan = format!("SET enable_seqscan = off; SELECT sum(abalance) FROM pgbench_accounts WHERE aid <= {accounts}");
    cluster.sql(&scan).map(drop)
}

fn resizes(cluster: &Cluster, sizes: &Sizes) -> Result<String> {
    let (max, mut down, mut up) = (sizes.max_acu, Vec::new(), Vec::new());
    resize(cluster, max)?;
    for _ in 0..sizes.rounds {
        fill_caches(cluster, sizes.scale * ACCOUNTS_PER_SCALE)?;
        down.push(resize(cluster, 0.5)?);
        up.push(resize(cluster, max)?);
    }
    Ok(row(&format!("Resize from 0.5 to {max} ACU"), &up, 0.5)?
        + &row(
            &format!("Resize from {max} to 0.5 ACU, after reading all rows"),
            &down,
            0.5,
        )?)
}

fn bursts(cluster: &Cluster, sizes: &Sizes) -> Result<String> {
    let (max, mut rows) = (sizes.max_acu, String::new());
    for scale in [SMALL_SCALE.min(sizes.scale), sizes.scale] {
        let accounts = scale * ACCOUNTS_PER_SCALE;
        resize(cluster, max)?;
        fill_caches(cluster, accounts)?;
        let (full, mut times) = (median(&lookups(cluster, accounts, sizes)?), Vec::new());
        for _ in 0..sizes.rounds {
            resize(cluster, 0.5)?;
            cluster.borealis(&["capacity", &format!("0.5-{max}")])?;
            let rates = lookups(cluster, accounts, sizes)?;
            println!("lookups in each second of a burst, of {full:.0} at full speed: {rates:.0?}");
            let first = rates.iter().position(|rate| FULL_SPEED * full <= *rate);
            times.push(first.map_or(f64::INFINITY, |second| (second + 1) as f64));
        }
        let name = format!(
            "Burst of {} s from 0.5 ACU over {accounts} rows, until a whole second has {FULL_SPEED} of the {full:.0} lookups at {max} ACU",
            sizes.burst_seconds
        );
        rows += &row(&name, &times, 3.0)?;
    }
    Ok(rows)
}

/// The throughput of eight clients in each second of a burst.
fn lookups(cluster: &Cluster, accounts: u64, sizes: &Sizes) -> Result<Vec<f64>> {
    let script = cluster.directory().with_file_name("lookup.sql");
    let text = format!("\\set aid random(1, {accounts})\nSELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n");
    std::fs::write(&script, text)?;
    let (script, seconds) = (script.display().to_string(), sizes.burst_seconds.to_string());
    let output = cluster.client_output("pgbench", &["-n", "-c8", "-j2", "-P1", "-T", &seconds, "-f", &script])?;
    let progress = String::from_utf8_lossy(&output.stderr);
    // A line reads `progress: 1.0 s, 2345.6 tps, lat …`.
    let rate = |line: &str| line.strip_prefix("progress: ")?.split(' ').nth(2)?.parse().ok();
    let rates: Vec<f64> = progress.lines().filter_map(rate).collect();
    ensure!(
        output.status.success() && !rates.is_empty(),
        "pgbench failed:\n{progress}"
    );
    Ok(rates)
}

fn new_readers(cluster: &Cluster, sizes: &Sizes) -> Result<String> {
    cluster.borealis(&["capacity", &format!("0.5-{}", sizes.max_acu)])?;
    let mut times = Vec::new();
    for _ in 0..sizes.rounds {
        let began = Instant::now();
        let added: Value = serde_json::from_str(&cluster.borealis(&["reader", "add", "--json"])?)?;
        let url = added["reader_endpoint"]
            .as_str()
            .context("there is a reader endpoint")?;
        cluster.wait_for("an answer of the reader", SOON, |_| {
            Ok(!Session::open(url)?
                .sql(&format!("{LOOKUP} AND pg_is_in_recovery()"))?
                .is_empty())
        })?;
        times.push(began.elapsed().as_secs_f64());
        cluster.borealis(&[
            "reader",
            "remove",
            added["name"].as_str().context("a reader has a name")?,
        ])?;
    }
    row(
        "`reader add` until that reader answers at the reader endpoint",
        &times,
        5.0,
    )
}

fn resumes(cluster: &Cluster, sizes: &Sizes) -> Result<String> {
    cluster.borealis(&["capacity", &format!("0.5-{}", sizes.max_acu), "--pause-after", "1s"])?;
    let measure = |name: &str, ask: &dyn Fn() -> Result<String>| {
        let mut times = Vec::new();
        for _ in 0..sizes.resumes {
            wait_for_writer(cluster, "a pause", |status| status["is_paused"] == true)?;
            // The status changes before the server has exited.
            cluster.wait_for("the server's exit", SOON, |_| {
                Ok(!cpu::used(cluster.directory()).contains_key("postgres"))
            })?;
            cpu::wait_for_rest(cluster.directory());
            let began = Instant::now();
            ensure!(!ask()?.is_empty(), "a row is missing after a resume");
            times.push(began.elapsed().as_secs_f64());
        }
        row(&format!("Resume until the first answer, {name}"), &times, 0.5)
    };
    let rows = measure("new connection", &|| Session::open(cluster.url())?.sql(LOOKUP))?;
    let session = Session::open(cluster.url())?;
    Ok(rows + &measure("open session", &|| session.sql(LOOKUP))?)
}

/// The baseline is the same host with only the paused original.
fn paused_clones(sizes: &Sizes) -> Result<String> {
    let mut cluster = Cluster::prepare("paused", &[])?.without_reader();
    cluster.take_more_ports();
    cluster.start_with(&[])?;
    cluster.pgbench(&["-i", "-q"])?;
    cluster.borealis(&["capacity", "0.5-1", "--pause-after", "1s"])?;
    let period = Duration::from_secs(sizes.idle_seconds);
    let baseline = percent_while_paused(&cluster, SETTLING_TIME / 4, period / 2)?;
    for number in 0..sizes.clones {
        cluster.borealis(&["clone", &format!("clone-{number}")])?;
    }
    let with_clones = percent_while_paused(&cluster, SETTLING_TIME, period)?;
    let mut rows = String::new();
    for (kind, percent) in &with_clones {
        writeln!(
            rows,
            "| {kind} | {:.1} | {percent:.1} |",
            baseline.get(kind).unwrap_or(&0.0)
        )?;
    }
    let added = with_clones.values().sum::<f64>() - baseline.values().sum::<f64>();
    let (count, memory) = (sizes.clones, cpu::memory(cluster.directory()).values().sum::<f64>());
    Ok(format!(
        "\n{count} paused clones of a database of scale 1 add **{added:.1}%** of a core, and the target for 50 is 5%. \
         All processes of the host then have {memory:.0} MiB of memory.\n\n\
         | Processes | Without the clones, % of a core | With them, % of a core |\n|---|---:|---:|\n{rows}"
    ))
}

/// The percentage of a core that each kind of process uses once all clusters are paused.
fn percent_while_paused(cluster: &Cluster, settling: Duration, period: Duration) -> Result<cpu::Seconds> {
    let are_all_paused = |cluster: &Cluster| -> Result<bool> {
        let listed: Vec<Value> = serde_json::from_str(&cluster.borealis(&["cluster", "list", "--json"])?)?;
        Ok(listed.iter().all(|one| one["state"] == "auto-paused"))
    };
    cluster.wait_for("the pause of all clusters", SOON, are_all_paused)?;
    std::thread::sleep(settling);
    let (began, before) = (Instant::now(), cpu::used(cluster.directory()));
    std::thread::sleep(period);
    let (seconds, mut used) = (
        began.elapsed().as_secs_f64(),
        cpu::difference(&before, &cpu::used(cluster.directory())),
    );
    ensure!(are_all_paused(cluster)?, "a cluster has resumed without a client");
    used.values_mut().for_each(|time| *time *= 100.0 / seconds);
    Ok(used)
}
