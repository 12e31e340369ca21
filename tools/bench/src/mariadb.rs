//! MariaDB on a cluster beside stock MariaDB: (a) alone, (b) with one semi-synchronous replica, (c) with six.

pub mod readers;
mod redo;
pub mod replication;
pub mod sessions;
mod starts;

use std::fmt::Write;
use std::time::Instant;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use harness::Cluster;
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::{Address, Stock, up};

use crate::cpu::wait_for_rest;
use crate::machine::Machine;
use crate::report::{cell, table};
use crate::spread::median;

/// The peers, with their replicas.
const PEERS: [(&str, usize); 3] = [("(a) alone", 0), ("(b) one replica", 1), ("(c) six replicas", 6)];
const WRITING: [&str; 2] = ["oltp_write_only", "oltp_read_write"];
const READING: &str = "oltp_point_select";
/// Of each table: so many fit into the stock server's buffer pool, too.
const BUFFERED_ROWS_COUNT: u32 = 50_000;
const CLIENTS_COUNTS: [u32; 3] = [1, 8, 32];

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Only this part.
    #[arg(long)]
    only: Option<Part>,
    /// Of each measurement.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Of each round that writes. Those that read last one second, and are as many times more.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
    /// Of each of four tables, some 230 bytes each.
    #[arg(long, default_value_t = 150_000)]
    rows: u32,
}

impl Sizes {
    fn reading_rounds_count(&self) -> usize {
        self.rounds * self.seconds as usize
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Speed,
    Starts,
    Redo,
}

/// Waits until the replicas have applied everything: else they would take the processors from the next system.
fn settle(peers: &[Vec<Stock>]) -> Result<()> {
    peers.iter().try_for_each(|servers| replication::catch_up(servers))
}

/// A row of the report: the values of each system, then how many times as fast as each peer the cluster is.
fn row(name: &str, values: &[Vec<f64>], is_more_better: bool) -> Vec<String> {
    let speed = |peer: &Vec<f64>| {
        let ratios = values[0]
            .iter()
            .zip(peer)
            .map(|(ours, peer)| if is_more_better { ours / peer } else { peer / ours });
        format!("**{:.2}**", median(&ratios.collect::<Vec<_>>()))
    };
    let blanks = || std::iter::repeat_n("–".to_owned(), 1 + PEERS.len() - values.len());
    let cells = values.iter().map(|values| cell(values)).chain(blanks());
    [name.to_owned()]
        .into_iter()
        .chain(cells)
        .chain(values[1..].iter().map(speed))
        .chain(blanks())
        .collect()
}

/// Bytes that InnoDB has written to its log, and that were sent to all storage nodes.
fn log_bytes(cluster: &Cluster) -> Result<[f64; 2]> {
    let volume = &cluster.status()?["volume"];
    let [received, shipped] =
        ["log_bytes_received", "log_bytes_shipped"].map(|name| volume[name].as_f64().context(name));
    Ok([received?, shipped?])
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, mut text) = (Machine::observe()?, String::new());
    for part in Part::value_variants()
        .iter()
        .filter(|part| sizes.only.is_none_or(|only| only == **part))
    {
        match part {
            Part::Speed => text += &speed(sizes)?,
            Part::Starts => {
                let head = ["from `kill -9` of `mariadbd` to the next commit", "seconds"].map(str::to_owned);
                table(&mut text, &head, &starts::rows(sizes.rounds)?)?;
            }
            Part::Redo => writeln!(
                text,
                "One core redoes {:.1} million changes of pages a second.",
                redo::changes_a_second()? / 1e6
            )?,
        }
        text.push('\n');
    }
    machine.publish("MariaDB beside stock MariaDB", &format!("{}\n", text.trim_end()))
}

fn speed(sizes: &Sizes) -> Result<String> {
    let cluster = up("bench", &[], &[])?;
    let peers: Vec<Vec<Stock>> = PEERS
        .iter()
        .map(|(_, count)| replication::start(*count, &[], &mut |_| Ok(())))
        .collect::<Result<_>>()?;
    let mut addresses = vec![Address::of(cluster.url())?];
    addresses.extend(peers.iter().map(|servers| servers[0].address()));
    let folders = peers.iter().map(|servers| servers[0].folder());
    let folders = Vec::from_iter([cluster.directory()].into_iter().chain(folders));
    let (mut loaded, mut seconds) = (Vec::new(), vec![Vec::new(); 2]);
    for _ in 0..sizes.rounds {
        loaded.clear();
        for ((address, folder), seconds) in addresses.iter().zip(&folders).zip(&mut seconds) {
            let began = Instant::now();
            loaded.push(Sysbench::load(address, sizes.rows)?);
            seconds.push(began.elapsed().as_secs_f64());
            wait_for_rest(folder);
        }
    }
    for address in &addresses[loaded.len()..] {
        loaded.push(Sysbench::load(address, sizes.rows)?);
    }
    settle(&peers)?;
    let (mut rows, before) = (vec![row("load, s", &seconds, false)], log_bytes(&cluster)?);
    // Each round takes the systems in turn, so that the machine's moods hit all of them.
    let measure = |script: &str, clients_count, systems: &[Sysbench]| -> Result<[Vec<Vec<f64>>; 2]> {
        let [mut rates, mut latencies] = [(); 2].map(|()| vec![Vec::new(); systems.len()]);
        // Writes need long rounds, for their background work to be in them. Reads have none, and differ by less than those moods.
        let (rounds_count, seconds) = match script {
            READING => (sizes.reading_rounds_count(), 1),
            _ => (sizes.rounds, sizes.seconds),
        };
        for at in (0..rounds_count).flat_map(|_| 0..systems.len()) {
            let measured = systems[at].run(script, clients_count, seconds)?;
            rates[at].push(measured.rate);
            latencies[at].push(measured.latency_ms);
            settle(&peers[at.saturating_sub(1)..at])?;
            wait_for_rest(folders[at]);
        }
        Ok([rates, latencies])
    };
    let buffered = Vec::from_iter(loaded[..2].iter().map(|all| all.first(BUFFERED_ROWS_COUNT)));
    let reading = [
        (READING, " from the buffer pool", &buffered[..]),
        (READING, "", &loaded[..2]),
    ];
    for (script, remark, systems) in reading
        .into_iter()
        .chain(WRITING.map(|script| (script, "", &loaded[..])))
    {
        for clients_count in CLIENTS_COUNTS {
            let [rates, _] = measure(script, clients_count, systems)?;
            rows.push(row(
                &format!("`{script}`{remark}, {clients_count} at once, a second"),
                &rates,
                true,
            ));
        }
    }
    let after = log_bytes(&cluster)?;
    rows.push(row(
        "commit of one row, ms",
        &measure("oltp_update_non_index", 1, &loaded)?[1],
        false,
    ));

    let names = PEERS.iter().map(|(name, _)| (*name).to_owned());
    let head = ["".to_owned(), "ours".to_owned()].into_iter().chain(names.clone());
    let head: Vec<String> = head
        .chain(names.map(|name| format!("against {}", &name[..3])))
        .collect();
    let mut text = format!(
        "sysbench on four tables of {} rows, each side with its own defaults. Median (least to most) of {} rounds of {} s, for point selects \
         of {} rounds of 1 s; in bold how many times as fast as the peer Borealis is. A semi-synchronous primary waits for one replica, \
         however many it has, and not for its disk: less than Borealis promises. Between rounds replicas catch up, and \
         each system ends its background work.\n\n",
        sizes.rows,
        sizes.rounds,
        sizes.seconds,
        sizes.reading_rounds_count()
    );
    table(&mut text, &head, &rows)?;
    let share = (after[1] - before[1]) / 6.0 / (after[0] - before[0]);
    writeln!(
        text,
        "\nIn these transactions each storage node was sent {share:.2} times the redo that InnoDB wrote."
    )?;
    Ok(text)
}
