//! How long writes stand still when the writer dies or makes way, what its clients see of that, and how warm the next one is.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::wire::{Wire, execute, parse};
use harness::{Cluster, Ledger, SOON, STOCK_SCANS};

use crate::machine::Machine;
use crate::spread::distribution;

const CLIENTS_COUNT: u32 = 32;
/// To show how little a stall depends on them.
const FEW_CLIENTS_COUNT: u32 = 8;
const IDLE_COUNT: usize = 60;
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
    let mut text = format!(
        "{CLIENTS_COUNT} clients insert through the cluster endpoint, and repeat nothing; {} times each, a fifth of that in the third row. The first two rows have a cluster each, the others share one. Idle clients have settings and a \
         prepared statement of their own, and ask for them after each time: the run fails if an answer differs.\n\n\
         | from the last acknowledged commit to the next, ms | median | 99 % | most | 40001 | 40003 | clients dropped |\n\
         |---|---|---|---|---|---|---|\n",
        sizes.count
    );
    let mut series = |cluster: &Cluster, ledger: &Ledger, what: &str, order: &[&str], idle_count: usize| {
        let idle = (0..idle_count).map(|number| IdleClient::open(cluster, number));
        let (mut idle, before) = (idle.collect::<Result<Vec<_>>>()?, ledger.troubles());
        let mut stalls = Vec::new();
        let count = if cluster.readers()?.is_empty() && idle_count == 0 {
            sizes.count.div_ceil(5)
        } else {
            sizes.count
        };
        for _ in 0..count {
            stalls.push(stall(cluster, ledger, order)?);
            idle.iter_mut().try_for_each(IdleClient::check)?;
        }
        let after = ledger.troubles();
        let (lost, unknown) = (after.lost - before.lost, after.unknown - before.unknown);
        let dropped = after.dropped - before.dropped;
        anyhow::Ok(writeln!(
            text,
            "| {what} | {} | {lost} | {unknown} | {dropped} |",
            distribution(&stalls)
        )?)
    };
    let (kill, with_idle) = (["kill", "writer"], format!("… with {IDLE_COUNT} idle clients besides"));
    let mut acknowledged = 0;
    let few = format!("… with {FEW_CLIENTS_COUNT} clients");
    for (what, clients_count) in [
        ("`borealis failover` to a reader", CLIENTS_COUNT),
        (&few, FEW_CLIENTS_COUNT),
    ] {
        let cluster = loaded()?;
        cluster.borealis(&["reader", "add"])?;
        let ledger = Ledger::start(&cluster, clients_count)?;
        series(&cluster, &ledger, what, &["failover"], 0)?;
        acknowledged += ledger.settle(&cluster)?.0;
    }
    let cluster = loaded()?;
    let ledger = Ledger::start(&cluster, CLIENTS_COUNT)?;
    series(&cluster, &ledger, "`kill -9` of PostgreSQL, no reader", &kill, 0)?;
    series(&cluster, &ledger, &with_idle, &kill, IDLE_COUNT)?;
    cluster.borealis(&["reader", "add"])?;
    series(
        &cluster,
        &ledger,
        "`kill -9` of PostgreSQL, a reader takes over",
        &kill,
        0,
    )?;
    series(&cluster, &ledger, &with_idle, &kill, IDLE_COUNT)?;
    acknowledged += ledger.settle(&cluster)?.0;
    writeln!(
        text,
        "\nAll {acknowledged} acknowledged rows are there, and none that got 40001.\n"
    )?;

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
    // Each row follows a run of its own kind: a server's first one reads catalogs that no other has needed.
    pages_after_kill()?;
    writeln!(text, "| a reader that had no clients | {} |", pages_after_kill()?)?;
    for reader in cluster.readers()? {
        cluster.borealis(&["reader", "remove", &reader])?;
    }
    writeln!(text, "| a restart | {} |", pages_after_kill()?)?;
    cluster.sql("SELECT borealis_evict_all()")?;
    writeln!(text, "| a restart with an empty page cache | {} |", pages_after_kill()?)?;
    machine.publish("Failovers", &text)
}

/// A new cluster: one that has had hundreds of writers within its window takes longer to open.
fn loaded() -> Result<Cluster> {
    let cluster = Cluster::up_without_reader("failovers", &[STOCK_SCANS])?;
    cluster.pgbench(&["-i", "-q", "-s", "10"])?;
    Ok(cluster)
}

/// A client that says nothing while its writer ends.
struct IdleClient {
    wire: Wire,
    answer: String,
}

impl IdleClient {
    fn open(cluster: &Cluster, number: usize) -> Result<IdleClient> {
        let mut wire = Wire::open(cluster.url())?;
        wire.sql(&format!("SET app.own = '{number}'; SET work_mem = {}", 100 + number))?;
        wire.ask(&[parse(
            "own",
            &format!("SELECT {number} || current_setting('app.own') || current_setting('work_mem')"),
        )])?;
        let answer = format!("2, D {number}{number}{}kB, C SELECT 1, Z I", 100 + number);
        Ok(IdleClient { wire, answer })
    }

    fn check(&mut self) -> Result<()> {
        let answer = self.wire.ask(&[execute("own")])?;
        ensure!(
            answer == self.answer,
            "an idle client got {answer}, not {}",
            self.answer
        );
        Ok(())
    }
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
