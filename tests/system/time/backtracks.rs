//! `borealis backtrack`: to and fro, with a zone down, under kill -9, and what is refused.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, Session, random_below};

/// Everything in the tables of `pgbench`, and which relations there are.
const CHECKSUMS: &str = "SELECT sum(hashtext(a::text)::bigint) FROM pgbench_accounts a; \
                         SELECT count(*), sum(hashtext(h::text)::bigint) FROM pgbench_history h; \
                         SELECT string_agg(relname, ',' ORDER BY relname) FROM pg_class WHERE relnamespace = 2200";

/// What a client hears whose transaction a backtrack has undone.
const UNDONE: &str =
    "E 57P01 borealis: the cluster was backtracked, and the transaction belongs to an abandoned timeline, closed";

/// A moment, and what the database had then.
struct Stop {
    at: String,
    checksums: String,
}

fn work_and_note(cluster: &Cluster, statements: &str) -> Result<Stop> {
    cluster.pgbench(&["-n", "-c", "2", "-t", "100"])?;
    cluster.script(statements)?;
    Ok(Stop {
        checksums: cluster.sql(CHECKSUMS)?,
        at: cluster.sql("SELECT clock_timestamp()")?,
    })
}

fn volume(cluster: &Cluster) -> Result<String> {
    cluster.status_with("the volume", |status| {
        status["volume"]["id"].as_str().map(str::to_owned)
    })
}

/// The clients of one endpoint, whose server is about to be backtracked.
struct Clients {
    idle: Session,
    in_transaction: Wire,
    in_statement: Wire,
}

impl Clients {
    /// They have seen the log up to its end.
    fn of(cluster: &Cluster, url: &str) -> Result<Clients> {
        let (idle, mut in_transaction, mut in_statement) = (Session::open(url)?, Wire::open(url)?, Wire::open(url)?);
        idle.sql("SET work_mem = '7MB'")?;
        assert_eq!(
            in_transaction.sql("BEGIN; SELECT 1")?,
            "C BEGIN, T, D 1, C SELECT 1, Z T"
        );
        in_statement.send(&query("SELECT pg_sleep(3600)"))?;
        cluster.wait_for("the statement to be under way", SOON, |_| {
            Ok(idle.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")? == "1")
        })?;
        Ok(Clients {
            idle,
            in_transaction,
            in_statement,
        })
    }

    /// Only the idle one goes on, with its settings.
    fn check(mut self, stop: &Stop) -> Result<()> {
        assert_eq!(self.in_statement.answer()?, UNDONE);
        assert_eq!(self.in_transaction.sql("COMMIT")?, UNDONE);
        assert_eq!(self.idle.sql("SHOW work_mem")?, "7MB");
        assert_eq!(self.idle.sql(CHECKSUMS)?, stop.checksums);
        Ok(())
    }
}

#[test]
fn every_stop_is_as_it_was_noted_also_in_histories_that_were_left_and_without_a_zone() -> Result<()> {
    let mut cluster = Cluster::prepare("backtrack", &["shared_buffers=2MB"])?;
    let groups = ["--group-size", "8MiB", "--stripe-size", "1MiB"];
    cluster.start_with(&[groups, ["--readers", "1", "--retention", "1h"]].concat())?;
    let readers = cluster.status_with("the reader endpoint", |status| {
        status["endpoints"]["reader"].as_str().map(str::to_owned)
    })?;
    cluster.sql("CREATE EXTENSION amcheck")?;
    cluster.pgbench(&["-i", "-q", "-s", "1"])?;
    let jump = |order: &[&str], stop: &Stop| {
        cluster.borealis(&[&["backtrack"], order].concat())?;
        ensure!(cluster.sql(CHECKSUMS)? == stop.checksums, "the writer at {}", stop.at);
        ensure!(
            cluster.sql_at(&readers, CHECKSUMS)? == stop.checksums,
            "the reader at {}",
            stop.at
        );
        Ok(())
    };

    let first = work_and_note(&cluster, "CREATE TABLE small AS SELECT 1")?;
    // Groups that did not exist at the first stop.
    let grown = work_and_note(
        &cluster,
        "CREATE TABLE big AS SELECT i, repeat(md5(i::text), 9) FROM generate_series(1, 80000) i",
    )?;
    cluster.borealis(&["failover"])?;
    let last = work_and_note(
        &cluster,
        "DROP TABLE big; DELETE FROM pgbench_accounts WHERE aid > 50000; VACUUM pgbench_accounts",
    )?;

    cluster.wait_for(
        "the reader endpoint to show the last stop on a reader",
        SOON,
        |cluster| {
            let question = format!("SELECT pg_is_in_recovery(); {CHECKSUMS}");
            Ok(cluster.sql_at(&readers, &question)? == format!("t\n{}", last.checksums))
        },
    )?;
    let clients = [Clients::of(&cluster, cluster.url())?, Clients::of(&cluster, &readers)?];
    jump(&["--to", &first.at], &first)?;
    clients.into_iter().try_for_each(|clients| clients.check(&first))?;
    jump(&["--undo"], &last)?;
    jump(&["--to", &first.at], &first)?;
    let other = work_and_note(
        &cluster,
        "CREATE TABLE other AS SELECT i FROM generate_series(1, 200000) i",
    )?;

    cluster.borealis(&["az", "fail", "b"])?;
    jump(&["--to", &grown.at], &grown)?;
    ensure!(cluster.sql("SELECT count(*) FROM big")? == "80000");
    cluster.borealis(&["az", "restore", "b"])?;
    cluster.wait_for("the zone to get its copies", SOON, |cluster| {
        Ok(cluster.status()?["volume"]["quorum"]["missing"] == serde_json::json!([]))
    })?;
    cluster.borealis(&["az", "fail", "a"])?;
    cluster.sql("SELECT borealis_evict_all()")?;
    cluster.client("pg_amcheck", &["--heapallindexed", "-s", "public"])?;
    cluster.borealis(&["az", "restore", "a"])?;
    cluster.wait_until_available()?;
    jump(&["--to", &other.at], &other)?;
    cluster.client("pg_amcheck", &["--heapallindexed"])?;
    ensure!(
        cluster
            .borealis(&["backtrack", "--list"])?
            .matches("backtrack at")
            .count()
            == 5
    );

    cluster.borealis(&["retention", "1s"])?;
    cluster.wait_for("what was left to go", SOON, |cluster| {
        Ok(Some(cluster.segments_count()?) == cluster.status()?["volume"]["groups"].as_u64().map(|groups| 6 * groups))
    })?;
    ensure!(
        cluster
            .refusal(&["backtrack", "--undo"])?
            .contains("no backtrack to undo")
    );
    cluster.kill_everything()?;
    cluster.start()?;
    ensure!(
        cluster.sql(CHECKSUMS)? == other.checksums,
        "without the volumes that it was made of"
    );
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_history_that_was_left_outlives_every_disk_that_it_was_left_on() -> Result<()> {
    let mut cluster = Cluster::prepare("backtrack-left", &["shared_buffers=2MB"])?;
    cluster.start_with(&["--group-size", "16MiB", "--stripe-size", "1MiB", "--retention", "1h"])?;
    cluster.sql("CREATE EXTENSION amcheck")?;
    cluster.pgbench(&["-i", "-q", "-s", "1"])?;
    let first = work_and_note(&cluster, "CREATE TABLE small AS SELECT 1")?;
    let middle = work_and_note(&cluster, "DROP TABLE small")?;
    let last = work_and_note(&cluster, "CREATE TABLE other AS SELECT 2")?;
    cluster.borealis(&["backtrack", "--to", &first.at])?;
    let count = cluster.segments_count()?;

    // Two zones get other nodes. Everything is killed while the first copies move.
    for (zone, nodes) in [("a", ["storage-1", "storage-2"]), ("b", ["storage-3", "storage-4"])] {
        for node in nodes {
            cluster.borealis(&["storage", "add", "--zone", zone])?;
            cluster.borealis(&["storage", "drain", node, "--no-wait"])?;
        }
    }
    cluster.log_with("agent", "left.change")?;
    cluster.kill_everything()?;
    cluster.start()?;
    for node in ["storage-1", "storage-2", "storage-3", "storage-4"] {
        cluster.borealis(&["storage", "drain", node])?;
        cluster.borealis(&["storage", "remove", node])?;
    }
    // The third gets empty disks.
    for node in ["storage-5", "storage-6"] {
        cluster.borealis(&["stop", node])?;
        std::fs::remove_dir_all(cluster.directory().join("storage").join(node))?;
        cluster.borealis(&["start", node])?;
        cluster.borealis(&["storage", "replace", node])?;
    }
    cluster.wait_for("every copy", SOON, |cluster| Ok(cluster.segments_count()? == count))?;

    cluster.borealis(&["az", "fail", "a"])?;
    for stop in [&last, &middle] {
        cluster.borealis(&["backtrack", "--to", &stop.at])?;
        ensure!(cluster.sql(CHECKSUMS)? == stop.checksums, "at {}", stop.at);
    }
    cluster
        .client("pg_amcheck", &["--heapallindexed", "-s", "public"])
        .map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn twenty_jumps_to_and_fro_find_every_stop_with_all_zones_and_twenty_without_one() -> Result<()> {
    let mut cluster = Cluster::prepare("backtrack-jumps", &["shared_buffers=2MB"])?;
    cluster.start_with(&["--group-size", "8MiB", "--stripe-size", "1MiB", "--retention", "1h"])?;
    cluster.sql("CREATE EXTENSION amcheck")?;
    cluster.pgbench(&["-i", "-q", "-s", "2"])?;
    for is_without_zone in [false, true] {
        if is_without_zone {
            cluster.borealis(&["az", "fail", "c"])?;
        }
        let mut stops = vec![work_and_note(&cluster, "VACUUM")?];
        for jump in 0..test_support::scaled(4, 20) {
            stops.push(work_and_note(
                &cluster,
                &format!("CREATE TABLE t_{is_without_zone}_{jump} AS SELECT 1"),
            )?);
            // Back into the first half, then forward into the second: mostly into histories that were left.
            let stop = &stops[(jump * 7 % stops.len() + jump % 2 * stops.len()) / 2];
            cluster.borealis(&["backtrack", "--to", &stop.at])?;
            ensure!(cluster.sql(CHECKSUMS)? == stop.checksums, "at {}", stop.at);
            cluster.client("pg_amcheck", &["--heapallindexed", "-s", "public"])?;
        }
    }
    Ok(())
}

#[test]
fn a_backtrack_that_is_killed_with_everything_has_happened_once_or_not_at_all() -> Result<()> {
    kill_amid_backtracks(4)
}

#[test]
#[ignore = "repeats the previous test ten times"]
fn ten_backtracks_that_are_killed_have_each_happened_once_or_not_at_all() -> Result<()> {
    kill_amid_backtracks(test_support::scaled(4, 10))
}

fn kill_amid_backtracks(count: usize) -> Result<()> {
    let mut cluster = Cluster::up("backtrack-killed", &[])?;
    cluster.pgbench(&["-i", "-q", "-s", "1"])?;
    let (mut is, mut other) = {
        let earlier = work_and_note(&cluster, "CREATE TABLE earlier ()")?;
        (work_and_note(&cluster, "DROP TABLE earlier")?, earlier)
    };
    let mut backtracks = 0;
    for _ in 0..count {
        let mut command = cluster.borealis_command(&["backtrack", "--to", &other.at]);
        let mut command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        std::thread::sleep(random_below(Duration::from_millis(1200)));
        cluster.kill_everything()?;
        command.wait()?;
        cluster.start()?;
        if cluster.sql(CHECKSUMS)? != is.checksums {
            std::mem::swap(&mut is, &mut other);
            backtracks += 1;
        }
        ensure!(
            cluster.sql(CHECKSUMS)? == is.checksums,
            "it is neither where it was nor where it was to go"
        );
        let listed = cluster.borealis(&["backtrack", "--list"])?;
        ensure!(
            listed.matches("backtrack at").count() == backtracks,
            "{backtracks} backtracks, but: {listed}"
        );
    }
    cluster.wait_for("forks that broke off to go", SOON, |cluster| {
        Ok(cluster.segments_count()? == 6 * (1 + backtracks as u64))
    })?;
    Ok(())
}

#[test]
fn a_moment_has_the_commits_that_were_acknowledged_by_then_and_at_most_the_one_in_flight() -> Result<()> {
    let cluster = Cluster::up("backtrack-moments", &[])?;
    cluster
        .sql("CREATE TABLE begun (n bigint GENERATED ALWAYS AS IDENTITY, at timestamptz DEFAULT clock_timestamp())")?;
    // One client: when a row begins, the one before it was acknowledged.
    let write = || cluster.script(&"INSERT INTO begun DEFAULT VALUES;\n".repeat(300));
    write()?;
    cluster.kill_writer()?;
    write()?;
    let moments = cluster.sql(
        "SELECT moment, (SELECT count(*) FROM begun WHERE at <= moment) \
         FROM (SELECT at + random() * interval '3 ms' AS moment FROM begun ORDER BY random() LIMIT 4) moments",
    )?;
    for (moment, begun) in moments.lines().filter_map(|line| line.split_once('|')) {
        cluster.borealis(&["backtrack", "--to", moment])?;
        let (begun, there): (u64, u64) = (begun.parse()?, cluster.sql("SELECT count(*) FROM begun")?.parse()?);
        ensure!(
            (begun - 1..=begun).contains(&there),
            "{there} rows at {moment}, where {begun} were begun"
        );
    }
    Ok(())
}

#[test]
fn what_cannot_be_had_is_refused_and_changes_nothing() -> Result<()> {
    let cluster = Cluster::up("backtrack-refused", &[])?;
    let (before, epoch) = (volume(&cluster)?, cluster.epoch()?);
    let refuses = |arguments: &[&str], why: &str| {
        let said = cluster.refusal(&[&["backtrack"], arguments].concat())?;
        ensure!(said.contains(why), "{arguments:?}: {said}");
        Ok(())
    };
    refuses(&["--to", "2099-01-01"], "in the future")?;
    refuses(&["--to", "noon"], "a time such as")?;
    refuses(
        &["--to", "2h"],
        "before the retention period: old versions are kept for 1h",
    )?;
    // The cluster's history begins with its template, which is as old as the test run.
    cluster.borealis(&["retention", "3d"])?;
    refuses(&["--to", "2d"], "what is kept begins at")?;
    refuses(&["--to", "0/10"], "what is kept begins at")?;
    refuses(&["--to", "FF/0"], "the log ends at")?;
    refuses(&["--undo"], "no backtrack to undo")?;
    refuses(&["--undo", "--list"], "cannot be used with")?;
    cluster.borealis(&["retention", "0"])?;
    refuses(&["--to", "1s"], "old versions are not kept")?;
    ensure!((volume(&cluster)?, cluster.epoch()?) == (before, epoch));
    Ok(())
}
