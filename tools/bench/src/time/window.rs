//! What a retention window costs once `pgbench` has filled it.

use std::fmt::Write;
use std::time::Instant;

use anyhow::{Result, anyhow};
use harness::{Cluster, Session};

use super::{MEBIBYTE, compared, page_milliseconds, remove};
use crate::clients::transactions_a_second;
use crate::spread::{distribution, in_turns};

/// Many and short: the machine's speed changes within a minute.
const ROUNDS: usize = 35;
const ROUND_SECONDS: &str = "2";
/// Moments of the window as of which the most changed page is read.
const MOMENTS_COUNT: u32 = 10;

pub(super) fn run(seconds: u32) -> Result<String> {
    let loaded = |name, window| {
        let mut cluster = Cluster::prepare(name, &["shared_buffers=1MB"])?.without_reader();
        cluster.start_with(&["--retention", window])?;
        cluster.pgbench(&["-i", "-q", "-s", "10"])?;
        anyhow::Ok(cluster)
    };
    let clusters = [loaded("no-window", "0")?, loaded("window", "1h")?];
    let began = Instant::now();
    // At the same time, so that both have seen as much.
    std::thread::scope(|scope| {
        let fill = |cluster: &Cluster| cluster.pgbench(&["-n", "-c", "8", "-T", &seconds.to_string()]);
        let clusters = &clusters;
        let other = scope.spawn(move || fill(&clusters[0]));
        fill(&clusters[1]).and(other.join().map_err(|_| anyhow!("a panic"))?)
    })?;
    let [_, window] = &clusters;
    let count = window.sql("SELECT count(*) FROM pgbench_history")?;
    let mut text = format!(
        "1 MB of buffers, after {seconds} s of `pgbench` on both clusters at once: {count} transactions in the window.\n\n\
         | median of {ROUNDS} turns | no window | `1h` | ratio |\n|---|---|---|---|\n"
    );
    for script in ["tpcb-like", "select-only"] {
        let rounds = in_turns(ROUNDS, clusters.each_ref(), |cluster| {
            transactions_a_second(&cluster.pgbench(&["-n", "-c", "8", "-b", script, "-T", ROUND_SECONDS])?)
        })?;
        let ([without, with], ratio) = compared(&rounds)?;
        writeln!(text, "| {script}, a second | {without:.0} | {with:.0} | {ratio} |")?;
    }
    let [without, with] = [most_memory(&clusters[0])?, most_memory(window)?];
    writeln!(
        text,
        "| most memory of a storage node, MiB of 256 | {without:.0} | {with:.0} | |"
    )?;
    let mut times = Vec::new();
    for moment in 1..=MOMENTS_COUNT {
        let age = began.elapsed().as_secs() - u64::from(seconds * moment / MOMENTS_COUNT);
        let said = window.borealis(&["clone", "then", "--at", &format!("{age}s")])?;
        times.push(page_milliseconds(
            &Session::open(&window.printed_endpoint(&said)?)?,
            "pgbench_branches",
            0,
        )?);
        remove(window, "then")?;
    }
    let times = distribution(&times);
    Ok(format!(
        "{text}\n| | median | 99 % | most |\n|---|---|---|---|\n\
         | the first page of `pgbench_branches` in clones of {MOMENTS_COUNT} moments, ms | {times} |\n"
    ))
}

fn most_memory(cluster: &Cluster) -> Result<f64> {
    let nodes = cluster
        .footprints()?
        .into_iter()
        .filter(|one| one.name.starts_with("storage"));
    Ok(nodes.filter_map(|node| node.resident_bytes_max).max().unwrap_or(0) as f64 / MEBIBYTE)
}
