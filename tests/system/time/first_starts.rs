//! The first start after a backtrack or a clone: it succeeds whatever the target holds, and nothing continues on a wrong history.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use stock_postgresql::{Scratch, Server};

const NOW: &str = "SELECT clock_timestamp()";
const ROWS: &str = "SELECT string_agg(n::text, ',' ORDER BY n) FROM t";
const DISABLED: &str = "subscriptions are disabled, because a publisher does not send a change twice: \"orders\"";

#[test]
fn subscriptions_are_disabled_before_they_can_skip_a_change() -> Result<()> {
    let scratch = Scratch::new("first-start-publisher");
    // An isolated subscriber cannot enter the publisher's data directory.
    let settings = "wal_level = logical\nunix_socket_directories = '., ..'\n";
    let publisher = Server::initdb(scratch.path("data"), &[], settings);
    publisher.start();
    publisher.query("CREATE TABLE t (n int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t");
    let cluster = Cluster::up("subscriber", &["wal_retrieve_retry_interval=100ms"])?;
    cluster.script(&format!(
        "CREATE TABLE t (n int PRIMARY KEY);
         CREATE SUBSCRIPTION orders CONNECTION 'host={} user=postgres dbname=postgres' PUBLICATION p WITH (copy_data = false);",
        scratch.folder().display()
    ))?;
    let publish = |n: u32| publisher.query(&format!("INSERT INTO t VALUES ({n})"));
    let wait_for_rows = |rows: &str| cluster.wait_for(rows, SOON, |cluster| Ok(cluster.sql(ROWS)? == rows));
    let state = format!("SELECT subenabled, ({ROWS}) FROM pg_subscription");
    publish(1);
    wait_for_rows("1")?;
    let target = cluster.sql(NOW)?;
    publish(2);
    wait_for_rows("1,2")?;

    for (name, options, notice, expected) in [
        ("earlier", &["--at", &target][..], DISABLED, "f|1"),
        ("latest", &[], "subscriptions continue", "t|1,2"),
    ] {
        let output = cluster.borealis(&[&["clone", name, "--with-jobs"], options].concat())?;
        ensure!(output.contains(notice), "{output}");
        assert_eq!(cluster.sql_at(&cluster.printed_endpoint(&output)?, &state)?, expected);
        cluster.borealis(&["cluster", "stop", name])?;
    }

    // A change is waiting when the server starts, and everything is killed between the backtrack and that start.
    cluster.borealis(&["cluster", "stop", "main"])?;
    publish(3);
    let output = cluster.borealis(&["backtrack", "--to", &target])?;
    ensure!(output.contains("disables all subscriptions"), "{output}");
    cluster.kill_everything()?;
    cluster.borealis(&["up"])?;
    let output = cluster.borealis(&["cluster", "start", "main"])?;
    ensure!(output.contains(DISABLED), "{output}");
    cluster.kill_writer()?;
    assert_eq!(cluster.sql(&state)?, "f|1");

    let output = cluster.borealis(&["backtrack", "--undo"])?;
    ensure!(output.contains(DISABLED), "{output}");
    assert_eq!(cluster.sql(&state)?, "f|1,2");
    // Only the first start disables it, and the publisher has lost nothing meanwhile.
    cluster.sql("ALTER SUBSCRIPTION orders ENABLE")?;
    cluster.borealis(&["stop", "writer"])?;
    cluster.borealis(&["start", "writer"])?;
    publish(4);
    wait_for_rows("1,2,3,4").map(drop)
}

#[test]
fn no_oid_is_reused_and_a_backtrack_needs_no_running_writer() -> Result<()> {
    let cluster = Cluster::up_without_reader("oids", &[])?;
    let mut highest = 0;
    let mut create = |name: &str| {
        let oid: u32 = cluster
            .sql(&format!("CREATE ROLE {name}; SELECT '{name}'::regrole::oid"))?
            .parse()?;
        ensure!(std::mem::replace(&mut highest, oid) < oid, "{name} has the OID {oid}");
        cluster.sql("SELECT string_agg(rolname, ',' ORDER BY oid) FROM pg_roles WHERE oid >= 16384")
    };
    let target = cluster.sql(NOW)?;
    create("a")?;
    cluster.borealis(&["backtrack", "--to", &target])?;
    assert_eq!(create("b")?, "b");

    cluster.borealis(&["stop", "writer"])?;
    let refusal = cluster.refusal(&["clone", "now"])?;
    ensure!(refusal.contains("does not tell where the log ends"), "{refusal}");
    cluster.borealis(&["backtrack", "--undo"])?;
    cluster.borealis(&["start", "writer"])?;
    assert_eq!(create("c")?, "a,c");
    let target = cluster.sql(NOW)?;
    create("d")?;

    // No server runs between these backtracks.
    let settings = cluster.directory().join("postgresql.conf");
    std::fs::write(&settings, "max_connections = plenty\n")?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.log_with("instance-1", "plenty")?;
    for arguments in [
        &["backtrack", "--to", &target][..],
        &["backtrack", "--undo"],
        &["backtrack", "--undo"],
    ] {
        cluster.borealis(arguments)?;
    }
    std::fs::write(&settings, "")?;
    assert_eq!(create("e")?, "a,c,e");
    Ok(())
}

#[test]
fn lower_limits_and_odd_defaults_do_not_prevent_a_start() -> Result<()> {
    let mut cluster = Cluster::up(
        "low-limits",
        &["max_prepared_transactions=2", "max_locks_per_transaction=400"],
    )?;
    cluster.script(
        "CREATE TABLE t (n int);
         BEGIN; INSERT INTO t VALUES (1); SELECT count(pg_advisory_xact_lock(n)) FROM generate_series(1, 30000) n; PREPARE TRANSACTION 'p';",
    )?;
    let target = cluster.sql(NOW)?;
    cluster.script(
        "ROLLBACK PREPARED 'p'; ALTER SYSTEM SET max_prepared_transactions = 0; ALTER SYSTEM SET max_locks_per_transaction = 10;
         ALTER SYSTEM SET recovery_target = 'immediate'; ALTER SYSTEM SET recovery_target_action = 'shutdown';",
    )?;
    let commit = |url: &str, output: &str| {
        ensure!(output.contains("max_prepared_transactions is raised to 1"), "{output}");
        cluster.sql_at(url, "COMMIT PREPARED 'p'")?;
        assert_eq!(cluster.sql_at(url, ROWS)?, "1");
        Ok(())
    };
    let output = cluster.borealis(&["clone", "prepared", "--at", &target])?;
    commit(&cluster.printed_endpoint(&output)?, &output)?;
    cluster.borealis(&["cluster", "stop", "prepared"])?;
    commit(cluster.url(), &cluster.borealis(&["backtrack", "--to", &target])?)?;
    assert_eq!(cluster.caught_up("reader-1")?.sql(ROWS)?, "1");
    cluster.borealis(&["down"])?;
    cluster.start()?;
    assert_eq!(cluster.sql("SHOW max_prepared_transactions")?, "0");

    cluster.script(
        "CREATE ROLE owner; CREATE DATABASE shop;
         ALTER ROLE postgres SET role = owner; ALTER ROLE ALL SET default_transaction_read_only = on;
         ALTER ROLE ALL SET synchronous_commit = remote_apply; ALTER ROLE ALL SET search_path = nowhere;
         ALTER DATABASE postgres SET session_preload_libraries = nowhere; ALTER DATABASE template1 ALLOW_CONNECTIONS false;",
    )?;
    let output = cluster.borealis(&["clone", "defaults"])?;
    let url = format!(
        "{}shop",
        cluster.printed_endpoint(&output)?.trim_end_matches("postgres")
    );
    ensure!(!url.contains(cluster.password()), "{output}");
    assert_eq!(cluster.sql_at(&url, "SHOW role; SHOW search_path")?, "owner\nnowhere");
    Ok(())
}
