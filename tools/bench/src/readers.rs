//! Readers beside stock streaming standbys: how soon they open, how far they lag, how fast they answer, and what they cost.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use harness::{Cluster, STOCK_SCANS, Session};

use crate::clients::transactions_a_second;
use crate::cpu;
use crate::machine::Machine;
use crate::spread::{distribution, in_turns, median, ratios};
use crate::stock::Stock;

/// `pgbench` scale of what fits into stock's buffers: 100 MB.
const SMALL_SCALE: u32 = 7;
const LOAD: [&str; 5] = ["-n", "-c", "8", "-j", "2"];
/// Between two commits whose way to the reader is timed.
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// By then new readers have moved their memory into huge pages.
const SETTLED_AFTER: Duration = Duration::from_secs(20);
/// So many times the rounds where those differ by far more than the two sides do.
const CLOSE_ROUNDS: usize = 3;
const READERS_MAX: usize = 15;

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// `pgbench` scale of the data that is ten times stock's buffers.
    #[arg(long, default_value_t = 85)]
    scale: u32,
    /// Further megabytes in the volume to which readers are added last.
    #[arg(long, default_value_t = 1700)]
    ballast: u32,
    /// Rounds of each measurement: many short ones, since a machine's speed changes within seconds.
    #[arg(long, default_value_t = 15)]
    rounds: usize,
    /// Length of a round.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

/// A writer with one reader, or a stock primary with one standby.
struct Pair {
    name: &'static str,
    writer: String,
    reader: String,
    directory: PathBuf,
}

/// How soon a pair's reader has shown commits under load, and what it has used meanwhile.
#[derive(Default)]
struct Sightings {
    /// Transactions a second of the load.
    rate: f64,
    took_ms: Vec<f64>,
    used_seconds: f64,
    seconds: f64,
}

struct Run<'a> {
    sizes: &'a Sizes,
    cluster: Cluster,
    /// Rows of the two tables.
    times: String,
    figures: String,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let mut stock = Stock::start("standby")?;
    let mut run = Run {
        sizes,
        cluster: Cluster::up_without_reader("readers", &[STOCK_SCANS])?,
        times: String::new(),
        figures: String::new(),
    };
    let url = |port| format!("postgres://postgres@127.0.0.1:{port}/postgres");
    let peer = Pair {
        name: "stock standby",
        writer: url(stock.port()),
        reader: url(stock.start_standby("copy1")?),
        directory: stock.directory().to_owned(),
    };
    run.load(run.cluster.url(), SMALL_SCALE)?;
    run.additions()?;
    run.cost_to_the_writer()?;
    run.set_readers(1)?;
    let ours = Pair {
        name: "reader",
        writer: run.cluster.url().to_owned(),
        reader: run.cluster.endpoint("reader")?,
        directory: run.cluster.directory().to_owned(),
    };
    let pairs = [ours, peer];
    run.selects(&pairs, SMALL_SCALE)?;
    run.visibility(&pairs)?;
    run.selects(&pairs, sizes.scale)?;
    drop(stock);

    run.set_readers(0)?;
    let rows = sizes.ballast * 128 * 4;
    run.cluster.sql(&format!(
        "CREATE TABLE ballast AS SELECT repeat(md5(n::text), 60) FROM generate_series(1, {rows}) n"
    ))?;
    run.additions()?;
    run.idle_readers()?;
    let body = format!(
        "Default settings on both sides; `pgbench {}`, {} rounds of {} s, {CLOSE_ROUNDS} times as many for readers that stand by, and as many of 1 s for select-only.\n\n| ms | median | 99 % | most |\n|---|---|---|---|\n{}\n| | |\n|---|---|\n{}",
        LOAD.join(" "),
        sizes.rounds,
        sizes.seconds,
        run.times,
        run.figures
    );
    machine.publish("Readers beside stock streaming standbys", &body)
}

impl Run<'_> {
    fn load(&self, writer: &str, scale: u32) -> Result<()> {
        self.cluster.pgbench(&["-i", "-q", "-s", &scale.to_string(), writer])?;
        Session::open(writer)?.sql("CHECKPOINT").map(drop)
    }

    /// Transactions a second in one round.
    fn rate(&self, url: &str, options: &[&str]) -> Result<f64> {
        self.rate_in(self.sizes.seconds, url, options)
    }

    fn rate_in(&self, seconds: u64, url: &str, options: &[&str]) -> Result<f64> {
        let said = self
            .cluster
            .pgbench(&[&LOAD, options, &["-T", &seconds.to_string(), url]].concat())?;
        transactions_a_second(&said)
    }

    fn set_readers(&self, count: usize) -> Result<()> {
        let readers = self.cluster.readers()?;
        for reader in readers.iter().skip(count) {
            self.cluster.borealis(&["reader", "remove", reader])?;
        }
        (readers.len()..count).try_for_each(|_| self.cluster.borealis(&["reader", "add"]).map(drop))
    }

    fn additions(&mut self) -> Result<()> {
        let mut took = Vec::new();
        for _ in 0..self.sizes.rounds {
            let began = Instant::now();
            self.set_readers(1)?;
            Session::open(&self.cluster.endpoint("instances/reader-1")?)?.sql("TABLE pgbench_branches")?;
            took.push(began.elapsed().as_secs_f64() * 1e3);
            self.set_readers(0)?;
        }
        let size = self
            .cluster
            .sql("SELECT pg_size_pretty(pg_database_size('postgres'))")?;
        Ok(writeln!(
            self.times,
            "| `reader add` and a first query, {size} | {} |",
            distribution(&took)
        )?)
    }

    fn cost_to_the_writer(&mut self) -> Result<()> {
        let alone = Cluster::up_without_reader("no-readers", &[STOCK_SCANS])?;
        self.load(alone.url(), SMALL_SCALE)?;
        self.set_readers(2)?;
        let (readers, began) = (self.cluster.readers()?, Instant::now());
        while began.elapsed() < SETTLED_AFTER {
            self.rate(alone.url(), &[])?;
            self.rate(self.cluster.url(), &[])?;
        }
        let order = |verb| {
            let mut readers = readers.iter();
            readers.try_for_each(|reader| self.cluster.borealis(&[verb, reader]).map(drop))
        };
        let rounds = in_turns(CLOSE_ROUNDS * self.sizes.rounds, [true, false], |has_readers| {
            // Even idle readers would slow the other cluster down.
            order(if has_readers { "start" } else { "pause" })?;
            self.rate(if has_readers { &self.cluster } else { &alone }.url(), &[])
        })?;
        order("start")?;
        drop(alone);
        self.set_readers(0)?;
        self.note_ratios(
            "TPC-B on a writer with two readers that stand by, against none",
            &rounds,
        )?;

        let rounds = in_turns(self.sizes.rounds, [2, 0], |count| {
            self.set_readers(count)?;
            self.rate(self.cluster.url(), &[])
        })?;
        self.note_ratios("… in the first seconds of both", &rounds)
    }

    fn selects(&mut self, pairs: &[Pair; 2], scale: u32) -> Result<()> {
        // Anew: rows that were updated on one side only would be slower to read there.
        pairs.iter().try_for_each(|pair| self.load(&pair.writer, scale))?;
        for pair in pairs {
            // A stock standby has written table and index, and so has both in the kernel's cache.
            let whole = "SELECT sum(abalance) FROM pgbench_accounts; SET enable_seqscan = off; SELECT count(aid) FROM pgbench_accounts";
            pair.caught_up()?.sql(whole)?;
            self.rate(&pair.reader, &["-S"])?;
        }
        let rounds = in_turns(CLOSE_ROUNDS * self.sizes.rounds, pairs.each_ref(), |pair| {
            self.rate_in(1, &pair.reader, &["-S"])
        })?;
        self.note_ratios(
            &format!("select-only on a reader, against a stock standby, scale {scale}"),
            &rounds,
        )
    }

    /// The first rate of each round against the second.
    fn note_ratios(&mut self, what: &str, rounds: &[[f64; 2]]) -> Result<()> {
        let all: Vec<f64> = rounds.iter().map(|[first, second]| first / second).collect();
        Ok(writeln!(self.figures, "| {what} | {} |", ratios(&all)?)?)
    }

    /// From an acknowledged commit to the end of the first query that shows it, at half of the writer's most transactions.
    fn visibility(&mut self, pairs: &[Pair; 2]) -> Result<()> {
        let mut all = Vec::new();
        for pair in pairs {
            Session::open(&pair.writer)?.sql("CREATE TABLE probe AS SELECT 0 n")?;
            let rates = (0..3)
                .map(|_| self.rate(&pair.writer, &[]))
                .collect::<Result<Vec<_>>>()?;
            all.push(Sightings {
                rate: (median(&rates) / 2.0).round(),
                ..Sightings::default()
            });
        }
        for _ in 0..self.sizes.rounds {
            let mut turns = pairs.iter().zip(&mut all);
            turns.try_for_each(|(pair, sightings)| self.probe(pair, sightings))?;
        }
        for (pair, sightings) in pairs.iter().zip(all) {
            let (name, memory) = (pair.name, cpu::memory(&pair.directory)["standby"]);
            let (rate, times) = (sightings.rate, distribution(&sightings.took_ms));
            let percent = 100.0 * sightings.used_seconds / sightings.seconds;
            writeln!(
                self.times,
                "| from a commit to its sight on a {name}, at {rate} transactions a second | {times} |"
            )?;
            writeln!(
                self.figures,
                "| a {name} meanwhile, without the kernel's file cache | {memory:.0} MiB, {percent:.0} % of a core |"
            )?;
        }
        Ok(())
    }

    /// One round of that.
    fn probe(&self, pair: &Pair, sightings: &mut Sightings) -> Result<()> {
        let (writer, reader) = (Session::open(&pair.writer)?, pair.caught_up()?);
        let (before, began, rate) = (cpu::used(&pair.directory), Instant::now(), sightings.rate.to_string());
        std::thread::scope(|scope| {
            let load = scope.spawn(|| self.rate(&pair.writer, &["-R", &rate]));
            while !load.is_finished() {
                let written = writer.sql("UPDATE probe SET n = n + 1 RETURNING n")?;
                let acknowledged = Instant::now();
                while reader.sql("TABLE probe")? != written {}
                sightings.took_ms.push(acknowledged.elapsed().as_secs_f64() * 1e3);
                std::thread::sleep(PROBE_PAUSE);
            }
            load.join().expect("it does not panic")
        })?;
        sightings.used_seconds += cpu::difference(&before, &cpu::used(&pair.directory))["standby"];
        sightings.seconds += began.elapsed().as_secs_f64();
        Ok(())
    }

    fn idle_readers(&mut self) -> Result<()> {
        self.set_readers(READERS_MAX)?;
        let directory = self.cluster.directory();
        let (before, seconds) = (cpu::used(directory), 4 * self.sizes.seconds);
        std::thread::sleep(Duration::from_secs(seconds));
        let used = cpu::difference(&before, &cpu::used(directory));
        let percent = 100.0 * (used["standby"] + used["proxy"]) / seconds as f64;
        let memory = cpu::memory(directory)["standby"];
        Ok(writeln!(
            self.figures,
            "| {READERS_MAX} idle readers, and the endpoint that watches them | {memory:.0} MiB, {percent:.0} % of a core |"
        )?)
    }
}

impl Pair {
    fn caught_up(&self) -> Result<Session> {
        let end = Session::open(&self.writer)?.sql("SELECT pg_current_wal_flush_lsn()")?;
        let reader = Session::open(&self.reader)?;
        while reader.sql(&format!("SELECT pg_last_wal_replay_lsn() < '{end}'"))? == "t" {
            std::thread::sleep(PROBE_PAUSE);
        }
        Ok(reader)
    }
}
