//! How long writes stand still when the writer dies or makes way, as its clients see it, and how warm the next one is.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use system_tests::{Cluster, Ledger, SOON};

use crate::machine::Machine;
use crate::spread::distribution;

const CLIENTS_COUNT: u32 = 32;
/// After so many commits all clients are back.
const COMMITS: usize = 1000;
/// A single writer that lived so long starts again without a pause.
const SOUND_AFTER: Duration = Duration::from_secs(5);
const SETTLED_AFTER: Duration = Duration::from_millis(300);

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Failovers of each kind.
    #[arg(long, default_value_t = 50)]
    count: usize,
    /// For how long the pages that a new writer reads are counted.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let cluster = Cluster::up("failovers", &[])?;
    cluster.pgbench(&["-i", "-q", "-s", "10"])?;
    let ledger = Ledger::start(&cluster, CLIENTS_COUNT)?;
    let mut text = format!(
        "{CLIENTS_COUNT} clients insert through the cluster endpoint, and connect anew after an error. {} times each, a fifth of that without a reader.\n\n\
         | from the last acknowledged commit to the next, ms | median | 99 % | most |\n|---|---|---|---|\n",
        sizes.count
    );
    let stalls = |count, order: &[&str]| {
        let stalls = (0..count).map(|_| stall(&cluster, &ledger, order));
        stalls.collect::<Result<Vec<_>>>().map(|stalls| distribution(&stalls))
    };
    writeln!(
        text,
        "| `kill -9` of PostgreSQL, no reader | {} |",
        stalls(sizes.count.div_ceil(5), &["kill", "writer"])?
    )?;
    cluster.borealis(&["reader", "add"])?;
    writeln!(
        text,
        "| the same with a reader | {} |",
        stalls(sizes.count, &["kill", "writer"])?
    )?;
    writeln!(
        text,
        "| `borealis failover` to a reader | {} |",
        stalls(sizes.count, &["failover"])?
    )?;
    let (acknowledged, _) = ledger.settle(&cluster)?;
    writeln!(text, "\nAll {acknowledged} acknowledged rows are there.\n")?;

    writeln!(
        text,
        "| pages from the volume in {} s of `pgbench -S` (150 MB) on the next writer | |\n|---|---|",
        sizes.seconds
    )?;
    let select = |url: &str| cluster.pgbench(&["-n", "-S", "-c", "8", "-T", &sizes.seconds.to_string(), url]);
    let pages_after_kill = || {
        cluster.kill_writer()?;
        select(cluster.url())?;
        cluster.writer()?["pages_read"]
            .as_u64()
            .context("the writer counts its reads")
    };
    cluster.sql("SELECT sum(abalance) FROM pgbench_accounts")?;
    select(cluster.url())?;
    writeln!(text, "| a reader that had no clients | {} |", pages_after_kill()?)?;
    for reader in cluster.readers()? {
        cluster.borealis(&["reader", "remove", &reader])?;
    }
    writeln!(text, "| a restart | {} |", pages_after_kill()?)?;
    cluster.sql("SELECT borealis_evict_all()")?;
    writeln!(text, "| a restart with an empty page cache | {} |", pages_after_kill()?)?;
    machine.publish("Failovers", &text)
}

/// Gives the order, and answers for how many milliseconds nothing was acknowledged.
fn stall(cluster: &Cluster, ledger: &Ledger, order: &[&str]) -> Result<f64> {
    let readers = cluster.readers()?;
    for reader in &readers {
        // What keeps dying young is started after growing pauses, unless an operator starts it.
        cluster.borealis(&["start", reader])?;
        cluster.available(reader, "reader")?;
    }
    std::thread::sleep(if readers.is_empty() { SOUND_AFTER } else { SETTLED_AFTER });
    ledger.take_longest_stall();
    cluster.borealis(order)?;
    ledger.wait_for_more(COMMITS, SOON)?;
    Ok(ledger.take_longest_stall().as_secs_f64() * 1e3)
}
