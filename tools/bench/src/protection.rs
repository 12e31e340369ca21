//! What the automatic backup and the encryption of local files add to TPC-B, and what the backup adds to an idle cluster.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use harness::Cluster;

use crate::cpu;
use crate::machine::Machine;
use crate::output::number;
use crate::spread::{in_turns, median, ratios};

const IDLE_TIME: Duration = Duration::from_secs(60);

/// How often, how large and how long.
#[derive(Args)]
pub struct Sizes {
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// `pgbench` scale.
    #[arg(long, default_value_t = 20)]
    scale: u32,
    /// Seconds of TPC-B in each round. The default is the interval of the backup.
    #[arg(long, default_value_t = 30)]
    seconds: u32,
}

/// One cluster's run of TPC-B.
#[derive(Clone, Copy, Default)]
struct Round {
    rate: f64,
    cpu_ms_per_transaction: f64,
    /// The backup process's part of that.
    backup_percent: f64,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let report = format!(
        "TPC-B with 8 clients, `pgbench` scale {} and a reader; medians of {} alternating rounds of {} s.\n\n{}\n{}",
        sizes.scale,
        sizes.rounds,
        sizes.seconds,
        local_encryption(sizes)?,
        backup(sizes)?
    );
    machine.publish("The automatic backup and the encryption of local files", &report)
}

/// Both clusters encrypt their volumes.
fn local_encryption(sizes: &Sizes) -> Result<String> {
    let start = |bug: Option<&str>| {
        let mut cluster = Cluster::prepare("local-files", &[])?;
        bug.inspect(|bug| cluster.set_variable(units::injected_bugs::VARIABLE, bug));
        let (_, key) = cluster.generate_key("key")?;
        load(cluster, &["--key", &key], sizes)
    };
    let (without, with) = (start(Some("unencrypted-local-files"))?, start(None)?);
    table("Encryption of local files", &tpc_b([&without, &with], sizes)?)
}

fn backup(sizes: &Sizes) -> Result<String> {
    let start = || load(Cluster::prepare("backup", &[])?, &[], sizes);
    let (without, with) = (start()?, start()?);
    without.borealis(&["backup", "off", "--yes"])?;
    with.borealis(&["backup", "now"])?;
    let rounds = tpc_b([&without, &with], sizes)?;
    let share = median(&Vec::from_iter(rounds.iter().map(|[_, with]| with.backup_percent)));

    with.borealis(&["backup", "now"])?;
    let directories = [without.directory(), with.directory()];
    cpu::wait_for_rest_of_all(&directories);
    let before = directories.map(cpu::used);
    std::thread::sleep(IDLE_TIME);
    let [idle_without, idle_with] = [0, 1].map(|index| {
        let used = cpu::difference(&before[index], &cpu::used(directories[index]));
        100.0 * used.values().sum::<f64>() / IDLE_TIME.as_secs_f64()
    });
    Ok(format!(
        "{}| Idle, % of a core | {idle_without:.2} | {idle_with:.2} | |\n\nThe backup process used **{share:.1}%** of the CPU time.\n",
        table("Automatic backup", &rounds)?
    ))
}

fn load(mut cluster: Cluster, options: &[&str], sizes: &Sizes) -> Result<Cluster> {
    cluster.start_with(options)?;
    cluster.pgbench(&["-i", "-q", "-s", &sizes.scale.to_string()])?;
    cpu::wait_for_rest(cluster.directory());
    Ok(cluster)
}

/// The CPU time includes the upload of the round's commits.
fn tpc_b(clusters: [&Cluster; 2], sizes: &Sizes) -> Result<Vec<[Round; 2]>> {
    in_turns(sizes.rounds, clusters, |cluster| {
        let before = cpu::used(cluster.directory());
        let output = cluster.pgbench(&["-n", "-c", "8", "-j", "2", "-T", &sizes.seconds.to_string()])?;
        if before.contains_key("backup") {
            cluster.borealis(&["backup", "now"])?;
        }
        cpu::wait_for_rest(cluster.directory());
        let used = cpu::difference(&before, &cpu::used(cluster.directory()));
        let (rate, seconds) = (number(&output, "tps")?, used.values().sum::<f64>());
        Ok(Round {
            rate,
            cpu_ms_per_transaction: 1e3 * seconds / (rate * f64::from(sizes.seconds)),
            backup_percent: 100.0 * used.get("backup").unwrap_or(&0.0) / seconds,
        })
    })
}

fn table(subject: &str, rounds: &[[Round; 2]]) -> Result<String> {
    let row = |name: &str, value: fn(&Round) -> f64| {
        let [without, with] =
            [0, 1].map(|index| median(&Vec::from_iter(rounds.iter().map(|round| value(&round[index])))));
        let ratio = ratios(&Vec::from_iter(
            rounds.iter().map(|[without, with]| value(with) / value(without)),
        ))?;
        anyhow::Ok(format!("| {name} | {without:.2} | {with:.2} | {ratio} |\n"))
    };
    Ok(format!(
        "| {subject} | Without | With | With relative to without |\n|---|---:|---:|---|\n{}{}",
        row("Transactions/s", |round| round.rate)?,
        row("CPU time for a transaction, ms", |round| round.cpu_ms_per_transaction)?
    ))
}
