//! Several writers: no failure loses an acknowledged commit, and nothing makes them differ.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use harness::{Cluster, SOON, hosts};
use mariadb_tests::writers::{Writer, available, require_equal};
use mariadb_tests::{Address, Ledger, Session, sql, up};

use crate::error_of;

/// With this timeout, a slow machine excludes no writer that a test has not stopped.
const PATIENT_MS: u32 = 6000;
const ROWS: &str = "SELECT GROUP_CONCAT(n ORDER BY n) FROM shop.t";

fn start(name: &str, count: usize, timeout_ms: u32) -> Result<(Cluster, Vec<Writer>)> {
    let timeout = format!("loose_borealis_writer_timeout_ms={timeout_ms}");
    let cluster = up(
        name,
        &["innodb_buffer_pool_size=32M", &timeout],
        &["--writers", &count.to_string()],
    )?;
    sql(
        &cluster,
        "CREATE DATABASE shop; CREATE TABLE shop.t (n INT PRIMARY KEY, note TEXT); INSERT INTO shop.t (n) VALUES (1)",
    )?;
    available(&cluster, count).map(|writers| (cluster, writers))
}

fn start_ledger(cluster: &Cluster, writers: &[Writer]) -> Result<Ledger> {
    Ledger::spread(
        &Address::of(cluster.url())?,
        &Vec::from_iter(writers.iter().map(|writer| writer.address.clone())),
    )
}

#[test]
fn two_writers_keep_every_commit_and_do_without_the_first() -> Result<()> {
    let (cluster, writers) = start("m-writers", 2, PATIENT_MS)?;
    the_second_of_two_conflicting_commits_fails(&writers)?;
    nothing_changes_one_writer_alone(&cluster, &writers)?;
    cluster.back_up_beside()?;

    // A change of a table's engine has restarted the second writer.
    let writers = available(&cluster, 2)?;
    let ledger = start_ledger(&cluster, &writers)?;
    ledger.next_commit()?;
    writers[1].kill(&cluster)?;
    ledger.next_commit()?;
    for writer in available(&cluster, 2)? {
        cluster.borealis(&["kill", &writer.name])?;
    }
    ledger.next_commit()?;
    let writers = available(&cluster, 2)?;
    ledger.check()?;
    require_equal(&writers, "ledger")?;

    cluster.borealis(&["stop", "instance-1"])?;
    copies_have_the_commits_of_the_second_writer(&cluster, &writers[1].address)?;
    cluster.borealis(&["start", "instance-1"])?;
    available(&cluster, 2)?;
    cluster.borealis(&["password", "reset"])?;
    // Galera frees sessions while it starts, so the first client's session has remains of them.
    for writer in &writers {
        assert!(!cluster.log(&writer.name)?.contains("unknown layout"));
    }
    require_equal(&available(&cluster, 2)?, "shop")
}

fn the_second_of_two_conflicting_commits_fails(writers: &[Writer]) -> Result<()> {
    let mut loser = Session::open(&writers[0].address)?;
    loser.sql("BEGIN; UPDATE shop.t SET note = 'first'")?;
    writers[1].address.sql("UPDATE shop.t SET note = 'second'")?;
    assert!(error_of(loser.sql("COMMIT")).contains("ERROR 1213"));
    assert_eq!(writers[0].address.sql("SELECT note FROM shop.t")?, "second");
    Ok(())
}

fn nothing_changes_one_writer_alone(cluster: &Cluster, writers: &[Writer]) -> Result<()> {
    sql(
        cluster,
        "USE shop; CREATE TABLE myisam (n INT) ENGINE = MyISAM; CREATE TABLE aria (n INT) ENGINE = Aria;
         CREATE TEMPORARY TABLE own (n INT) ENGINE = MEMORY; INSERT INTO own VALUES (1);
         LOCK TABLES t WRITE; ALTER TABLE t DISABLE KEYS; REPLACE INTO t VALUES (1, 'dump'); ALTER TABLE t ENABLE KEYS; UNLOCK TABLES;
         DROP FUNCTION IF EXISTS f; CREATE FUNCTION f() RETURNS INT RETURN 1; DROP FUNCTION f;
         SET sql_log_bin = 0; UPDATE t SET note = 'unlogged'",
    )?;
    for writer in writers {
        assert!(error_of(writer.address.sql("SELECT shop.f()")).contains("ERROR 1305"));
    }
    for statement in [
        "SET wsrep_on = OFF",
        "SET STATEMENT wsrep_on = OFF FOR DELETE FROM t",
        "SET wsrep_OSU_method = RSU",
        "SET GLOBAL wsrep_provider_options = 'pc.ignore_sb=true'",
        "INSERT INTO myisam VALUES (1)",
        "INSERT INTO aria VALUES (RAND() * 1000)",
        "UPDATE t, mysql.global_priv SET priv = '{}'",
        "SET GLOBAL auto_increment_increment = 2",
        "START SLAVE",
        "CREATE FUNCTION f RETURNS STRING SONAME 'f.so'",
    ] {
        let error = error_of(sql(cluster, &format!("USE shop; {statement}")));
        assert!(
            error.contains("ERROR 1290") && error.contains("writer"),
            "{statement}: {error}"
        );
    }
    sql(
        cluster,
        "ALTER TABLE shop.myisam ENGINE = InnoDB; INSERT INTO shop.myisam VALUES (1)",
    )?;
    for command in [
        &["reader", "add"][..],
        &["capacity", "0.5-1"],
        &["failover", "--to", "instance-2"],
    ] {
        let error = error_of(cluster.borealis(command));
        assert!(error.contains("several writers"), "{error}");
    }
    require_equal(writers, "shop")
}

/// Inserts a row, and returns a time at which it was the last one.
fn insert(writer: &Address, n: u32) -> Result<String> {
    writer.sql(&format!(
        "INSERT INTO shop.t (n) VALUES ({n}); SELECT DATE_FORMAT(UTC_TIMESTAMP(6), '%Y-%m-%dT%T.%fZ')"
    ))
}

/// The rows of a new clone or restore, which is then stopped.
fn rows_of(cluster: &Cluster, command: &[&str]) -> Result<String> {
    let rows = Address::of(&cluster.printed_endpoint(&cluster.borealis(command)?)?)?.sql(ROWS)?;
    cluster.borealis(&["cluster", "stop", command[1]]).map(|_| rows)
}

fn copies_have_the_commits_of_the_second_writer(cluster: &Cluster, second: &Address) -> Result<()> {
    let earlier = insert(second, 2)?;
    insert(second, 3)?;
    assert_eq!(cluster.status()?["health"]["state"], "degraded");
    assert_eq!(rows_of(cluster, &["clone", "copy"])?, "1,2,3");
    cluster.borealis(&["snapshot", "create", "later"])?;
    assert_eq!(rows_of(cluster, &["restore", "restored", "--at", &earlier])?, "1,2");
    cluster.borealis(&["backtrack", "--to", &earlier])?;
    assert_eq!(sql(cluster, ROWS)?, "1,2");
    if test_support::is_long() {
        cluster.borealis(&["backtrack", "--undo"])?;
        assert_eq!(sql(cluster, ROWS)?, "1,2,3");
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn any_of_two_writers_are_killed_or_frozen() -> Result<()> {
    strike_during_commits_and_ddl(2, test_support::scaled(4, 8))
}

#[test]
#[ignore = "takes minutes"]
fn any_of_four_writers_are_killed_or_frozen() -> Result<()> {
    strike_during_commits_and_ddl(4, 4)
}

fn strike_during_commits_and_ddl(count: usize, rounds: usize) -> Result<()> {
    let (cluster, writers) = start("m-writer-faults", count, 1500)?;
    sql(&cluster, "CREATE TABLE shop.u LIKE shop.t")?;
    let (ledger, address, is_over) = (
        start_ledger(&cluster, &writers)?,
        Address::of(cluster.url())?,
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        // A writer that repeats or misses this statement differs from then on. It may fail like any other.
        scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                drop(address.sql("USE shop; RENAME TABLE t TO v, u TO t, v TO u"));
                std::thread::sleep(Duration::from_millis(200));
            }
        });
        let outcome = (0..rounds)
            .try_for_each(|round| strike(&cluster, &ledger, count, round).with_context(|| format!("round {round}")));
        is_over.store(true, Ordering::SeqCst);
        outcome
    })?;
    let writers = available(&cluster, count)?;
    eprintln!("{count} writers: {} commits", ledger.check()?);
    ["ledger", "shop"]
        .iter()
        .try_for_each(|database| require_equal(&writers, database))
}

fn strike(cluster: &Cluster, ledger: &Ledger, count: usize, round: usize) -> Result<()> {
    let writers = available(cluster, count)?;
    let victim = &writers[(round + round / 4) % count];
    ledger.next_commit()?;
    std::thread::sleep(harness::random_below(Duration::from_millis(500)));
    match round % 4 {
        0 => victim.kill(cluster)?,
        1 => {
            let fences_count = || -> Result<usize> {
                writers
                    .iter()
                    .map(|one| Ok(cluster.log(&one.name)?.matches("writers.fence").count()))
                    .sum()
            };
            let before = fences_count()?;
            cluster.borealis(&["pause", &victim.name])?;
            // Until its volume is fenced, a server that resumes can catch up with a majority.
            cluster.wait_for("the fencing of the victim", SOON, |_| Ok(before < fences_count()?))?;
            ledger.next_commit()?;
            cluster.borealis(&["start", &victim.name])?;
            let is_replaced =
                |cluster: &Cluster| Ok(available(cluster, count)?.iter().all(|one| one.pid != victim.pid));
            cluster.wait_for("the frozen server's successor", SOON, is_replaced)?;
        }
        2 => writers
            .iter()
            .try_for_each(|writer| cluster.borealis(&["kill", &writer.name]).map(drop))?,
        _ => cluster
            .kill_everything()
            .and_then(|()| cluster.borealis(&["up"]).map(drop))?,
    }
    ledger.next_commit().map(drop)
}

#[test]
#[ignore = "restarts the cluster several times"]
fn the_number_of_writers_changes_and_every_time_can_be_restored() -> Result<()> {
    let (cluster, writers) = start("m-wcount", 3, PATIENT_MS)?;
    cluster.borealis(&["encryption", "on", "--key", &cluster.generate_key("main")?.1])?;
    cluster.back_up_beside()?;
    let mut times = Vec::new();
    for n in 2..5 {
        cluster.borealis(&["failover"])?;
        times.push(insert(&Address::of(cluster.url())?, n)?);
        cluster.borealis(&["snapshot", "create", &format!("after-{n}")])?;
    }
    let backup: serde_json::Value = serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?;
    assert_eq!(
        backup["archive"]["spans"].as_array().map(Vec::len),
        Some(1),
        "the backup has a gap: {backup}"
    );
    for ((time, name), rows) in times.iter().zip(["a", "b", "c"]).zip(["1,2", "1,2,3", "1,2,3,4"]) {
        assert_eq!(rows_of(&cluster, &["restore", name, "--at", time])?, rows);
        cluster.borealis(&["cluster", "remove", name])?;
    }

    // Only the volumes of the writers that are removed have this row.
    cluster.borealis(&["stop", "instance-1"])?;
    insert(&writers[2].address, 5)?;
    for name in ["instance-2", "instance-3"] {
        cluster.borealis(&["pause", name])?;
    }
    cluster.borealis(&["start", "instance-1"])?;
    cluster.kill_everything()?;
    cluster.borealis(&["up", "--writers", "1"])?;
    assert_eq!(sql(&cluster, &format!("{ROWS}; SELECT @@wsrep_on"))?, "1,2,3,4,5\n0");
    cluster.wait_for("the other volumes to be collected", SOON, |cluster| {
        Ok(cluster.storage_node("storage-1")?["segments"] == 1)
    })?;
    cluster.borealis(&["down"])?;
    cluster.borealis(&["up", "--writers", "2"])?;
    require_equal(&available(&cluster, 2)?, "shop")
}

#[test]
fn the_backup_has_no_gap_if_the_next_leading_writer_restarts_before_an_upload() -> Result<()> {
    let (cluster, writers) = start("m-writers-gap", 2, PATIENT_MS)?;
    cluster.back_up_beside()?;
    let on_first = insert(&writers[0].address, 2)?;
    cluster.borealis(&["snapshot", "create", "before"])?;
    cluster.borealis(&["stop", "backup"])?;
    cluster.borealis(&["stop", "instance-1"])?;
    let on_second = insert(&writers[1].address, 3)?;
    cluster.borealis(&["kill", "instance-2"])?;
    let after_restart = insert(&available(&cluster, 1)?[0].address, 4)?;
    sql(&cluster, "INSERT INTO shop.t (n) VALUES (5)")?;
    cluster.borealis(&["start", "backup"])?;
    cluster.borealis(&["snapshot", "create", "after"])?;
    for (name, at, rows) in [
        ("a", on_first, "1,2"),
        ("b", on_second, "1,2,3"),
        ("c", after_restart, "1,2,3,4"),
    ] {
        assert_eq!(rows_of(&cluster, &["restore", name, "--at", &at])?, rows);
    }
    Ok(())
}

#[test]
#[ignore = "needs three hosts"]
fn writers_on_three_hosts_survive_partitions_and_a_lost_host() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&["--engine", "mariadb", "--writers", "3"])?;
        let whole = || {
            network.wait_for("three writers in one group", || {
                let size = network.sql("SHOW STATUS LIKE 'wsrep_cluster_size'")?;
                Ok(size.ends_with("|3") && network.status()?["health"]["state"] == "healthy")
            })
        };
        network.wait_for("a writer on each host", || {
            let status = network.status()?;
            Ok((1..=3).all(|host| (0..3).any(|index| status["instances"][index]["host"] == format!("host-{host}"))))
        })?;
        whole()?;
        let ledger = hosts::Ledger::start(network, 3)?;
        // No writer reaches another one, but all reach the storage nodes and the metadata store.
        let filter = "nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }; \
                      add rule inet t c iifname != lo tcp dport 15000-32767 drop'";
        hosts.iter().try_for_each(|host| host.shell(filter).map(drop))?;
        ledger.wait_for_more(20)?;
        hosts
            .iter()
            .try_for_each(|host| host.shell("nft delete table inet t").map(drop))?;
        for host in &hosts[1..] {
            whole()?;
            host.isolate()?;
            ledger.wait_for_more(20)?;
            host.heal()?;
        }
        whole()?;
        hosts[0].kill()?;
        ledger.wait_for_more(20)?;
        hosts[0].reboot()?;
        whole()?;
        ledger.settle(network)?;

        let (status, query) = (network.status()?, "CHECKSUM TABLE ledger.entry");
        for url in status["endpoints"]["custom"]
            .as_object()
            .context("the endpoints")?
            .values()
        {
            let port = url
                .as_str()
                .and_then(|url| url.rsplit(':').next()?.split('/').next()?.parse().ok());
            assert_eq!(hosts[1].sql_at(port.context("a port")?, query)?, network.sql(query)?);
        }
        Ok(())
    })
}
