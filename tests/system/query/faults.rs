//! Scans in the storage nodes while nodes and instances fail, and on every kind of volume.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::hosts::{self, PORT};
use harness::{Cluster, SOON, Session, signal};
use serde_json::Value;

use super::answers::{Order, force, same_rows};
use super::pages::Pages;
use super::server::parallel_mode;

const GROUPS: &str = "SELECT kind, count(*), sum(id), sum(amount) FROM t GROUP BY kind";
const ROWS: &str = "SELECT id, amount FROM t WHERE id % 101 = 0";
/// It waits for an advisory lock early in the table.
const HELD: &str = "SELECT count(*), sum(id), count(CASE WHEN id = 1000 THEN pg_advisory_xact_lock_shared(1) END) FROM t WHERE kind < 5";

#[test]
fn a_scan_survives_failing_nodes_and_can_be_cancelled() -> Result<()> {
    let cluster = Cluster::up("query-faults", &[])?;
    let session = connect(cluster.url())?;
    create_table(&session)?;
    let (nodes, writer) = (full_nodes(&cluster)?, cluster.writer()?);
    let metric = |daemon: &Value, name| anyhow::Ok(scrape(&text(&daemon["metrics"])?)?.total(name));
    let send = |name, nodes: &[Value]| nodes.iter().try_for_each(|node| signal(name, &node["pid"].to_string()));
    check(&session)?;
    check(&connect(&reader_url(&cluster)?)?)?;
    for node in &nodes {
        ensure!(0.0 < metric(node, "storage_scan_pages_total")?, "{node} took no part");
    }

    // The pages are cached, so the query waits only while its requests are at the storage.
    send("-STOP", &nodes)?;
    let refusal = session.refusal(&format!("SET LOCAL statement_timeout = 300; {GROUPS}"))?;
    ensure!(refusal.contains("statement timeout"), "{refusal}");
    cluster.wait_for("the scan to close", SOON, |_| {
        Ok(metric(&writer, "instance_scans")? == 0.0)
    })?;
    send("-CONT", &nodes)?;
    cluster.wait_for("the nodes to scan again", SOON, |_| {
        Ok(Pages::of(&session, GROUPS)?.local == 0)
    })?;

    let hedged = || metric(&writer, "instance_scan_requests_hedged_total");
    let hedged_before = hedged()?;
    let kill_with_requests = || {
        cluster.wait_for("an unanswered request", SOON, |_| Ok(hedged_before < hedged()?))?;
        send("-KILL", &nodes[1..2])
    };
    interrupt_scan(
        &cluster,
        cluster.url(),
        || send("-STOP", &nodes[..2]),
        kill_with_requests,
    )?;
    check(&session)?;
    send("-CONT", &nodes[..1])
}

#[test]
fn scans_cross_stripes_and_wake_groups() -> Result<()> {
    let mut cluster = Cluster::prepare("query-groups", &[])?;
    cluster.start_with(&["--group-size", "8MiB", "--stripe-size", "1MiB"])?;
    cluster.grow_to_groups(2)?;
    create_table(&connect(cluster.url())?)?;
    check(&connect(cluster.url())?)?;
    cluster.kill_everything()?;
    cluster.start()?;
    check(&connect(&reader_url(&cluster)?)?)?;
    check(&connect(cluster.url())?)
}

/// The servers are isolated wherever the tests run as root.
#[test]
fn an_encrypted_cluster_and_its_clone_scan_their_own_rows() -> Result<()> {
    let mut cluster = Cluster::prepare("query-clone", &[])?.without_reader();
    let (_, key) = cluster.generate_key("master")?;
    cluster.start_with(&["--key", &key])?;
    let main = connect(cluster.url())?;
    create_table(&main)?;
    let clone = connect(&cluster.printed_endpoint(&cluster.borealis(&["clone", "other"])?)?)?;
    main.sql("DELETE FROM t WHERE kind = 1")?;
    clone.sql("UPDATE t SET amount = 0 WHERE kind = 2")?;
    check(&main)?;
    check(&clone)
}

#[test]
fn a_readers_scan_continues_through_its_promotion() -> Result<()> {
    let cluster = Cluster::up("query-promotion", &[])?;
    create_table(&connect(cluster.url())?)?;
    let url = reader_url(&cluster)?;
    let promote = || {
        cluster.kill_writer()?;
        Session::open(&url)?.sql("DELETE FROM t WHERE kind = 1").map(drop)
    };
    interrupt_scan(&cluster, &url, promote, || Ok(()))?;
    check(&connect(&url)?)
}

#[test]
#[ignore = "takes minutes"]
fn own_changes_are_seen_by_workers_and_without_a_write_quorum() -> Result<()> {
    let cluster = Cluster::up_without_reader("query-own", &["wal_writer_delay=10s"])?;
    let session = connect(cluster.url())?;
    create_table(&session)?;
    session.sql("SET max_parallel_workers_per_gather = 2; SET parallel_leader_participation = off")?;
    session.sql(&format!("SET {}", parallel_mode()))?;
    for change in [
        "DELETE FROM t WHERE id = 101",
        "ALTER TABLE t ALTER amount TYPE bigint",
        "TRUNCATE t; INSERT INTO t VALUES (101, 1, 1)",
    ] {
        session.sql(&format!("BEGIN; {change}"))?;
        same_rows(&session, GROUPS, Order::Any)?;
        ensure!(0 < Pages::of(&session, GROUPS)?.storage_bytes, "{change}");
        session.sql("ROLLBACK")?;
    }
    session.sql("SET max_parallel_workers_per_gather = 0")?;
    check(&session)?;
    cluster.lose_quorum()?;
    ensure!(0 < Pages::of(&session, GROUPS)?.in_storage);
    session.sql("BEGIN; DELETE FROM t WHERE id = 101")?;
    same_rows(&session, GROUPS, Order::Any)?;
    assert_eq!(Pages::of(&session, GROUPS)?.storage_bytes, 0);
    Ok(())
}

/// Rows are inserted and deleted over more transactions than the first tiles cover, and than the buffers of `pg_xact` hold.
#[test]
#[ignore = "takes minutes"]
fn nodes_get_the_verdicts_on_old_transactions() -> Result<()> {
    let cluster = Cluster::up_without_reader("query-tiles", &["shared_buffers=16MB"])?;
    let session = connect(cluster.url())?;
    create_table(&session)?;
    session.sql("CREATE TEMPORARY TABLE spent ()")?;
    for round in 0..36 {
        session.sql(&format!(
            "DO $$ BEGIN FOR n IN 1..32768 LOOP BEGIN INSERT INTO spent SELECT; EXCEPTION WHEN OTHERS THEN END; END LOOP; END $$;
             DELETE FROM t WHERE id % 200 = {round}; {}",
            ["COMMIT", "ROLLBACK"][round % 2]
        ))?;
    }
    check(&session)?;
    cluster
        .wait_for("a scan without declined pages", SOON, |_| {
            Ok(Pages::of(&session, GROUPS)?.local == 0)
        })
        .map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn scans_reach_other_hosts_and_survive_the_loss_of_one() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        let session = connect(&a.url()?)?;
        create_table(&session)?;
        check(&session)?;
        let expected = session.sql(ROWS)?;
        let reader = connect(&b.url_at(PORT + 1)?)?;
        network.wait_for("the reader", || Ok(reader.sql(ROWS)? == expected))?;
        check(&reader)?;

        let (status, host) = (a.status()?, a.name()?);
        let own_node = full_segments(&status)
            .find(|node| node["host"] == *host)
            .context("a full segment")?;
        a.borealis(&["stop", &text(&own_node["name"])?])?;
        check(&session)?;
        a.borealis(&["start", &text(&own_node["name"])?])?;
        network.wait_until_redundant()?;
        c.cut()?;
        check(&session)
    })
}

fn connect(url: &str) -> Result<Session> {
    let session = Session::open(url)?;
    force(&session, "storage")?;
    session.sql("SET max_parallel_workers_per_gather = 0")?;
    Ok(session)
}

/// About 2,000 pages that are not all-visible.
fn create_table(session: &Session) -> Result<()> {
    session.sql(
        "CREATE TABLE t (id int, kind int, amount numeric) WITH (fillfactor = 10, autovacuum_enabled = off);
         INSERT INTO t SELECT n, n % 10, n * 0.25 FROM generate_series(1, 36000) n; ANALYZE t",
    )?;
    session.sql("BEGIN; DELETE FROM t WHERE id % 17 = 0; ROLLBACK")?;
    session.sql("DELETE FROM t WHERE id % 13 = 0").map(drop)
}

fn pages_count(session: &Session) -> Result<u64> {
    Ok(session.sql("SELECT pg_relation_size('t') / 8192")?.parse()?)
}

/// The storage gives PostgreSQL's answers, and each page counts once. A slow machine may decline some pages.
fn check(session: &Session) -> Result<()> {
    for (query, order) in [(GROUPS, Order::Any), (ROWS, Order::Exact)] {
        same_rows(session, query, order)?;
        let pages = Pages::of(session, query)?;
        ensure!(
            0 < pages.in_storage && pages.in_storage + pages.local == pages_count(session)?,
            "{query}: {pages:?}"
        );
    }
    Ok(())
}

/// Runs `while_held` in the middle of a scan, and `once_released` while the scan continues.
fn interrupt_scan(
    cluster: &Cluster,
    url: &str,
    while_held: impl FnOnce() -> Result<()>,
    once_released: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (scanner, holder) = (connect(url)?, connect(url)?);
    let (expected, pages_count) = (same_rows(&scanner, HELD, Order::Exact)?, pages_count(&holder)?);
    let counters = |session: &Session| -> Result<[u64; 2]> {
        let counters: Value = serde_json::from_str(&session.sql("SELECT borealis_counters()")?)?;
        let count = |name: &'static str| counters[name].as_u64().context(name);
        Ok([
            count("parallel_query_storage_pages")?,
            count("parallel_query_local_pages")?,
        ])
    };
    let before = counters(&holder)?;
    holder.sql("SELECT pg_advisory_lock(1)")?;
    let scanning = std::thread::spawn(move || scanner.rows(HELD, ""));
    cluster.wait_for("the scan to reach the lock", SOON, |_| {
        Ok(holder.sql("SELECT count(*) FROM pg_locks WHERE NOT granted")? == "1")
    })?;
    let held = counters(&holder)?;
    while_held()?;
    holder.sql("SELECT pg_advisory_unlock(1)")?;
    once_released()?;
    assert_eq!(scanning.join().expect("the client does not panic")?, expected);
    let after = counters(&holder)?;
    assert_eq!(after[0] - before[0] + after[1] - before[1], pages_count);
    ensure!(
        pages_count / 4 < after[0] - held[0],
        "the scan has left the storage: {held:?}, {after:?}"
    );
    Ok(())
}

fn reader_url(cluster: &Cluster) -> Result<String> {
    let name = cluster.readers()?.pop().context("a reader")?;
    cluster.caught_up(&name)?;
    cluster.endpoint(&format!("instances/{name}"))
}

/// The status of the nodes that have pages.
fn full_nodes(cluster: &Cluster) -> Result<[Value; 3]> {
    cluster.status_with("three full segments", |status| {
        Vec::from_iter(full_segments(status).cloned()).try_into().ok()
    })
}

fn full_segments(status: &Value) -> impl Iterator<Item = &Value> {
    status["storage"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|node| node["tails"] == 0)
}

fn text(value: &Value) -> Result<String> {
    Ok(value.as_str().context("a string in the status")?.to_owned())
}
