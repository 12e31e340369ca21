//! A reader and a second writer show the rows that a stock server would, and are repaired if they do not.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::SOON;
use mariadb_tests::differential::{HAZARDS, Trial};
use mariadb_tests::{Connection, readers, sql};
use test_support::{is_long, scaled, seed};

/// Each round has a new database, so a run can report several differences.
const FAILURES_MAX: usize = 8;

#[test]
fn a_reader_shows_the_rows_of_stock() -> Result<()> {
    let trial = Trial::start(false)?;
    run_random_statements(&trial, 3)?;
    an_altered_row_is_repaired(&trial, "reader-1")?;
    a_session_of_the_reader_stays_read_only(&trial)
}

#[test]
fn a_second_writer_shows_the_rows_of_stock() -> Result<()> {
    let trial = Trial::start(true)?;
    run_random_statements(&trial, 7)?;
    an_altered_row_is_repaired(&trial, "instance-2")
}

/// The gate takes only the first hazards, because each restarts the follower.
fn run_random_statements(trial: &Trial, hazards_count: usize) -> Result<()> {
    let (began, duration) = (Instant::now(), Duration::from_secs(scaled(0, 1800)));
    let (hazards_count, spacing) = if is_long() {
        (HAZARDS.len(), scaled(1, 8))
    } else {
        (hazards_count, 1)
    };
    let (mut round, mut statements_count, mut failures_count) = (0, 0, 0);
    while failures_count < FAILURES_MAX && (round < hazards_count || began.elapsed() < duration) {
        let hazard = (round % spacing == 0).then(|| HAZARDS[round / spacing % HAZARDS.len()]);
        match trial.run(&mut Random::of_part(seed(), round as u64), hazard) {
            Ok(count) => statements_count += count,
            Err(error) => {
                println!("seed {}, round {round}: {error:?}", seed());
                failures_count += 1;
            }
        }
        round += 1;
    }
    println!("{statements_count} statements in {round} rounds");
    ensure!(failures_count == 0, "{failures_count} rounds have failed");
    Ok(())
}

/// The row lies beyond the first part of its table, and its key has two columns.
fn an_altered_row_is_repaired(trial: &Trial, name: &str) -> Result<()> {
    const NOTE: &str = "SELECT note FROM shop.t WHERE n = 4999";
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root can change the memory of a server");
        return Ok(());
    }
    let cluster = &trial.cluster;
    sql(cluster, "DROP DATABASE d; CREATE DATABASE shop; USE shop; CREATE TABLE t (kind VARCHAR(9), n INT, note TEXT, PRIMARY KEY (kind, n));
        INSERT t SELECT CONCAT('é', seq % 2), seq, IF(seq = 4999, 'the right value', '') FROM seq_1_to_5000")?;
    let shows = |note: &str| cluster.wait_for(note, 2 * SOON, |_| Ok(trial.follower()?.sql(NOTE)? == note));
    shows("the right value")?;
    let status = cluster.status()?;
    let instance = status["instances"]
        .as_array()
        .and_then(|all| all.iter().find(|one| one["name"] == name));
    overwrite_memory(
        &instance.context("the follower")?["pid"].to_string(),
        b"the right value",
        b"the wrong value",
    )?;
    cluster.wait_for("the comparison", 3 * SOON, |_| {
        sql(cluster, "UPDATE marks.m SET u = UUID()")?;
        (0..50).try_for_each(|_| query_in_local_session(trial))?;
        Ok(0 < trial.events_count("rows-differed")? && 0 < trial.events_count("`shop`.`t`")?)
    })?;
    shows("the right value").map(drop)
}

/// Its temporary tables must not get the names of those of the comparison, which also runs in a local session.
fn query_in_local_session(trial: &Trial) -> Result<()> {
    let columns =
        ["SELECT column_default FROM information_schema.columns WHERE table_schema = 'shop'"; 20].join(" UNION ALL ");
    let mut socket = UnixStream::connect(
        trial
            .cluster
            .directory()
            .join("instances/instance-1/sockets/maintenance"),
    )?;
    write!(socket, "SELECT COUNT(*) FROM ({columns}) AS found")?;
    socket.shutdown(Shutdown::Write)?;
    assert_eq!(io::read_to_string(socket)?.lines().next(), Some("60"));
    Ok(())
}

/// Changes the buffer pool, which is the memory that is left out of core dumps.
fn overwrite_memory(pid: &str, old: &[u8], new: &[u8]) -> Result<()> {
    let memory = File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/{pid}/mem"))?;
    let (mut range, mut addresses) = (0..0, Vec::new());
    for line in fs::read_to_string(format!("/proc/{pid}/smaps"))?.lines() {
        if let Some((start, end)) = line.split(' ').next().and_then(|first| first.split_once('-')) {
            range = u64::from_str_radix(start, 16)?..u64::from_str_radix(end, 16)?;
        } else if line.starts_with("VmFlags: rd wr") && line.contains(" dd") {
            let mut bytes = vec![0; (range.end - range.start).min(64 << 20) as usize];
            memory.read_exact_at(&mut bytes, range.start)?;
            for at in (0..bytes.len()).filter(|at| bytes[*at] == old[0] && bytes[*at..].starts_with(old)) {
                addresses.push(range.start + at as u64);
            }
        }
    }
    ensure!(!addresses.is_empty(), "the row is not in the buffer pool");
    // The search takes seconds, in which a repair of the first change would end the process.
    Ok(addresses.into_iter().try_for_each(|at| memory.write_all_at(new, at))?)
}

fn a_session_of_the_reader_stays_read_only(Trial { cluster, .. }: &Trial) -> Result<()> {
    let endpoint = readers::endpoint(cluster)?;
    cluster.wait_for("the reader endpoint", SOON, |_| {
        Ok(endpoint.sql("SELECT @@read_only")? == "1")
    })?;
    let mut session = Connection::open(&endpoint)?;
    session.rows("SET default_master_connection = '12'")?;
    for command in [&["reader", "remove", "reader-1"][..], &["restart"]] {
        cluster.borealis(command)?;
        assert_eq!(
            session.rows("SELECT @@read_only, @@default_master_connection FROM marks.m")?,
            ["0\t12"]
        );
        for statement in [
            "DELETE FROM marks.m",
            "DROP DATABASE marks",
            "SET PASSWORD = PASSWORD('x')",
            "RESET MASTER",
        ] {
            assert_eq!(session.attempt(statement)?, Err(1290), "{statement}");
        }
    }
    session
        .rows("CREATE TEMPORARY TABLE marks.own AS SELECT * FROM marks.m")
        .map(drop)
}
