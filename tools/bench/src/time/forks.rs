//! Clones and backtracks of a cluster that is in use.

use std::fmt::Write;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Session};

use super::{BALANCED, MEBIBYTE, half_rate, loaded, remove, timed};
use crate::spread::{distribution, in_turns};

const CLONES_COUNT: usize = 20;
const PROBE_PAUSE: Duration = Duration::from_millis(20);
const BACKTRACKS_COUNT: usize = 11;
/// Clones that are there at once, and those of them that run.
const KEPT_COUNT: usize = 50;
const IN_USE_COUNT: usize = 5;

pub(super) fn run(scale: u32) -> Result<String> {
    let cluster = loaded("forks", scale)?;
    let end_of_load = cluster.sql("SELECT clock_timestamp()")?;
    let half = half_rate(&cluster)?;
    let groups = cluster.groups_count()?;
    let mut rows = under_load(&cluster, &half, || clones(&cluster))?;
    let backtracks = in_turns(BACKTRACKS_COUNT, ["2s", &end_of_load], |moment| {
        under_load(&cluster, &half, || {
            std::thread::sleep(Duration::from_secs(3));
            let (_, seconds) = timed(&cluster, &["backtrack", "--to", moment])?;
            ensure!(cluster.sql(BALANCED)? == "t", "half a transaction at {moment}");
            Ok(seconds)
        })
    })?;
    for (at, what) in ["by two seconds", "to the end of the load"].into_iter().enumerate() {
        let times = distribution(&Vec::from_iter(backtracks.iter().map(|round| round[at])));
        writeln!(rows, "| a backtrack {what}, {BACKTRACKS_COUNT} times, s | {times} |")?;
    }
    rows += &many_clones(&cluster)?;
    Ok(format!(
        "`pgbench` scale {scale} in {groups} groups, at {half} transactions a second: half of the most.\n\n\
         | | median | 99 % | most |\n|---|---|---|---|\n{rows}"
    ))
}

/// Each measurement has a load of its own: a backtrack ends those clients of `pgbench` that are amid a transaction.
fn under_load<T>(cluster: &Cluster, rate: &str, measure: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut load = cluster.client_command("pgbench");
    load.args(["-n", "-c", "8", "-T", "3600", "-R", rate]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let measured = measure();
    load.kill()?;
    load.wait()?;
    measured
}

fn clones(cluster: &Cluster) -> Result<String> {
    let probe = Session::open(cluster.url())?;
    probe.sql("CREATE TABLE probe ()")?;
    let (mut times, mut stalls, mut growths) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..CLONES_COUNT {
        let (name, before) = (format!("clone-{number}"), fullest_mebibytes(cluster)?);
        let (stall, (said, seconds)) = longest_commit(&probe, || timed(cluster, &["clone", &name]))?;
        times.push(seconds);
        stalls.push(stall.as_secs_f64() * 1e3);
        growths.push(fullest_mebibytes(cluster)? - before);
        ensure!(
            cluster.sql_at(&cluster.printed_endpoint(&said)?, BALANCED)? == "t",
            "{name} has half a transaction"
        );
        remove(cluster, &name)?;
    }
    Ok(format!(
        "| `borealis clone` until it answers, {CLONES_COUNT} times, s | {} |\n\
         | the longest commit of a client of the original that pauses 20 ms after each, ms | {} |\n\
         | growth of the fullest node meanwhile, with the load's, MiB | {} |\n",
        distribution(&times),
        distribution(&stalls),
        distribution(&growths)
    ))
}

/// Of a client that commits now and then during the `work`. One without a pause would take the other half of the cluster.
pub(super) fn longest_commit<T: Send>(
    probe: &Session,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<(Duration, T)> {
    std::thread::scope(|scope| {
        let (working, mut longest) = (scope.spawn(work), Duration::ZERO);
        while !working.is_finished() {
            let began = Instant::now();
            probe.sql("INSERT INTO probe DEFAULT VALUES")?;
            longest = longest.max(began.elapsed());
            std::thread::sleep(PROBE_PAUSE);
        }
        Ok((longest, working.join().expect("it does not panic")?))
    })
}

/// The last ones stay running, and are written to.
fn many_clones(cluster: &Cluster) -> Result<String> {
    let (mut times, mut in_use) = (Vec::new(), Vec::new());
    for number in 0..KEPT_COUNT {
        let name = format!("kept-{number}");
        let (said, seconds) = timed(cluster, &["clone", &name])?;
        times.push(seconds);
        match number < KEPT_COUNT - IN_USE_COUNT {
            true => drop(cluster.borealis(&["cluster", "stop", &name])?),
            false => in_use.push(cluster.printed_endpoint(&said)?),
        }
    }
    for url in &in_use {
        cluster.sql_at(
            url,
            "UPDATE pgbench_accounts SET filler = 'clone' WHERE aid IN (SELECT generate_series(1, 20000000, 20000))",
        )?;
        ensure!(cluster.sql_at(url, BALANCED)? == "t", "a clone has half a transaction");
    }
    let times = distribution(&times);
    Ok(format!(
        "| each of {KEPT_COUNT} clones that stay, {IN_USE_COUNT} of them in use, without load, s | {times} |\n"
    ))
}

fn fullest_mebibytes(cluster: &Cluster) -> Result<f64> {
    let most = cluster.footprints()?.iter().filter_map(|node| node.file_bytes).max();
    Ok(most.context("no storage node tells its size")? as f64 / MEBIBYTE)
}
