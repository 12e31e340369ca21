//! The page cache on the writer's host: it outlives PostgreSQL, and never shows a page of the past.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, STOCK_SCANS, Session};
use serde_json::Value;

const ROWS: &str = "
CREATE TABLE rows (id int PRIMARY KEY, word text, n int DEFAULT 0) WITH (fillfactor = 50);
INSERT INTO rows SELECT i, md5(i::text) FROM generate_series(1, 60000) i;
VACUUM ANALYZE rows;
CREATE SEQUENCE counter;
";
/// Unlike a sequential scan it takes all buffers.
const THROUGH_THE_BUFFERS: &str =
    "SET enable_seqscan = off; SET enable_bitmapscan = off; SELECT sum(hashtext(word)) FROM rows WHERE 0 < id;";
const SUMS: &str = "SELECT count(*), sum(n), sum(hashtext(word)) FROM rows";

/// Pages that PostgreSQL read since it started: from the cache, and from the volume.
fn read(cluster: &Cluster) -> Result<(u64, u64)> {
    let counters: Value = serde_json::from_str(&cluster.sql("SELECT borealis_counters()")?)?;
    let count = |name: &str| counters[name].as_u64().with_context(|| format!("{name} in {counters}"));
    Ok((count("pages_read_from_cache")?, count("pages_read_from_volume")?))
}

#[test]
fn a_killed_writer_finds_its_pages_again_but_for_those_that_changed() -> Result<()> {
    let cluster = Cluster::up_without_reader(
        "cache",
        &["shared_buffers=1MB", "borealis.cache_size=256MB", STOCK_SCANS],
    )?;
    cluster.script(ROWS)?;
    cluster.sql("CHECKPOINT")?;
    // The sequence leaves the buffers, and then gives values that no record tells of.
    let next_value = || anyhow::Ok(cluster.sql("SELECT nextval('counter')")?.parse::<i64>()?);
    next_value()?;
    let before = cluster.sql(SUMS)?;
    cluster.script(THROUGH_THE_BUFFERS)?;
    (0..5).try_for_each(|_| next_value().map(drop))?;
    let last = next_value()?;
    cluster.kill_writer()?;
    ensure!(last < next_value()?, "a value was given twice");
    ensure!(cluster.sql(SUMS)? == before, "other rows after the kill");
    let (cached, read_anew) = read(&cluster)?;
    ensure!(
        1000 < cached && read_anew < cached / 10,
        "{cached} pages were in the cache, and {read_anew} were not"
    );
    // Some of these changes are in the buffers only when PostgreSQL dies.
    cluster.sql("UPDATE rows SET n = n + 1 WHERE id % 1000 = 0")?;
    let changed = cluster.sql(SUMS)?;
    cluster.kill_writer()?;
    ensure!(cluster.sql(SUMS)? == changed, "changed rows are lost");
    cluster.sql("SELECT borealis_evict_all()")?;
    let (_, read_anew) = read(&cluster)?;
    ensure!(cluster.sql(SUMS)? == changed, "the volume has other rows");
    let (_, read_anew_after) = read(&cluster)?;
    ensure!(
        1000 < read_anew_after - read_anew,
        "what was evicted did not come from the volume"
    );
    Ok(())
}

#[test]
fn whoever_takes_over_on_the_same_host_has_the_pages_too() -> Result<()> {
    let cluster = Cluster::up_without_reader(
        "takeover",
        &["shared_buffers=1MB", "borealis.cache_size=256MB", STOCK_SCANS],
    )?;
    cluster.script(ROWS)?;
    let sums = cluster.sql(SUMS)?;
    cluster.sql("CHECKPOINT")?;
    let name = cluster.writer()?["name"].as_str().context("name")?.to_owned();
    for order in [&["kill", name.as_str()][..], &["failover"]] {
        cluster.replace_writer(order)?;
        ensure!(cluster.sql(SUMS)? == sums, "other rows after {order:?}");
        let (cached, read_anew) = read(&cluster)?;
        ensure!(
            1000 < cached && read_anew < cached / 10,
            "after {order:?} {cached} pages were in the cache, and {read_anew} were not"
        );
    }
    Ok(())
}

#[test]
fn the_disk_cache_is_encrypted_and_detects_damage() -> Result<()> {
    const READ: &str = "SELECT count(*), sum(n) FROM rows";
    let settings = ["shared_buffers=1MB", "borealis.cache_size=1MB", STOCK_SCANS];
    let mut cluster = Cluster::prepare("cache-disk", &settings)?.without_reader();
    cluster.start_with(&["--cache-disk", "100MB"])?;
    cluster.script(ROWS)?;
    cluster.sql("CHECKPOINT")?;
    let sums = cluster.sql(READ)?;
    cluster.kill_writer()?;
    ensure!(cluster.sql(READ)? == sums, "other rows after the kill");
    let (_, read_anew) = read(&cluster)?;
    ensure!(read_anew < 300, "{read_anew} pages were not on disk");
    // Somebody writes into the file, which has no name any more.
    let agent = cluster.directory().join("run/agent.pid");
    let agent = std::fs::read_to_string(&agent).with_context(|| agent.display().to_string())?;
    let agent = agent.split_whitespace().next().context("a pid")?.to_owned();
    let mut damaged = 0;
    for file in std::fs::read_dir(format!("/proc/{agent}/fd"))? {
        let path = file?.path();
        let target = match std::fs::read_link(&path) {
            // The agent has closed it meanwhile.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            target => target?,
        };
        if target.starts_with(cluster.directory()) && target.to_string_lossy().ends_with("(deleted)") {
            let bytes = std::fs::read(&path)?;
            // Every row has an MD5 hash in hexadecimal digits.
            let mut hexadecimal_runs = bytes.split(|byte| !byte.is_ascii_hexdigit());
            ensure!(hexadecimal_runs.all(|run| run.len() < 32), "a row is not encrypted");
            std::fs::write(&path, vec![7; bytes.len()])?;
            damaged += bytes.len();
        }
    }
    ensure!(8 << 20 < damaged, "only {damaged} bytes were there");
    ensure!(cluster.sql(READ)? == sums, "damaged pages were believed");
    let (_, read_again) = read(&cluster)?;
    ensure!(1000 < read_again - read_anew, "the damage was not noticed");
    Ok(())
}

#[test]
fn the_workers_of_a_parallel_scan_do_not_fetch_each_others_pages() -> Result<()> {
    let cluster = Cluster::up_without_reader(
        "workers",
        &[
            "autovacuum=off",
            "shared_buffers=4MB",
            "borealis.cache_size=512MB",
            STOCK_SCANS,
        ],
    )?;
    cluster
        .sql("CREATE TABLE wide WITH (fillfactor = 10) AS SELECT repeat('x', 500) FROM generate_series(1, 20000)")?;
    cluster.sql("VACUUM ANALYZE wide")?;
    // The next writer has none of these pages in its overlay.
    cluster.kill_writer()?;
    cluster.sql("SELECT borealis_evict_all()")?;
    let served = || {
        cluster.status_with("pages served", |status| {
            let nodes = status["storage"].as_array()?.iter();
            nodes.map(|node| node["pages_read"].as_u64()).sum::<Option<u64>>()
        })
    };
    let before = served()?;
    let plan = cluster.sql("SET cpu_tuple_cost = 1; EXPLAIN ANALYZE SELECT count(*) FROM wide")?;
    ensure!(plan.contains("Workers Launched: 2"), "{plan}");
    let pages = served()? - before;
    ensure!((19_000..30_000).contains(&pages), "{pages} pages for 20000");
    Ok(())
}

#[test]
fn a_scan_changes_no_page_of_a_vacuumed_table_and_still_prunes_others() -> Result<()> {
    let cluster = Cluster::up_without_reader("pruned", &["autovacuum=off", "shared_buffers=4MB", STOCK_SCANS])?;
    cluster.script(
        "CREATE EXTENSION pageinspect;
         CREATE TABLE vacuumed AS SELECT generate_series(1, 400000) AS n; DELETE FROM vacuumed WHERE n % 100 = 0; VACUUM vacuumed;
         CREATE TABLE other AS SELECT generate_series(1, 1000) AS n; DELETE FROM other WHERE n <= 10;",
    )?;
    cluster.kill_writer()?;
    cluster.sql("SELECT borealis_evict_all()")?;
    let plan = cluster.sql("EXPLAIN (ANALYZE, BUFFERS) SELECT FROM vacuumed")?;
    let scan = plan.split("Planning").next().unwrap_or_default();
    ensure!(scan.contains("read=") && !scan.contains("dirtied="), "{plan}");
    assert_eq!(cluster.sql("SELECT count(*) FROM other")?, "990");
    let dead = "SELECT count(*) FROM heap_page_items(get_raw_page('other', 0)) WHERE lp_flags = 3";
    assert_eq!(cluster.sql(dead)?, "10");
    Ok(())
}

#[test]
fn memory_in_use_moves_into_huge_pages_with_its_rows_unless_that_is_off() -> Result<()> {
    const WRITER_OF_BUFFERS: &str = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'";
    let cluster = Cluster::up_without_reader(
        "huge",
        &["shared_buffers=16MB", "borealis.cache_size=16MB", STOCK_SCANS],
    )?;
    cluster.script(ROWS)?;
    let (before, session) = (cluster.sql(SUMS)?, Session::open(cluster.url())?);
    let maps = format!("/proc/{}/smaps_rollup", session.sql("SELECT pg_backend_pid()")?);
    cluster.wait_for("a huge page in a backend, which takes Linux 6.1", SOON, |_| {
        ensure!(session.sql(SUMS)? == before, "other rows");
        let maps = std::fs::read_to_string(&maps)?;
        let mut words = maps.split_whitespace().skip_while(|word| *word != "ShmemPmdMapped:");
        Ok(words.nth(1).context("no count of huge pages")? != "0")
    })?;
    let threads_count =
        || anyhow::Ok(std::fs::read_dir(format!("/proc/{}/task", cluster.sql(WRITER_OF_BUFFERS)?))?.count());
    assert_eq!(threads_count()?, 2);
    cluster.sql("ALTER SYSTEM SET huge_pages = off")?;
    cluster.kill_writer()?;
    assert_eq!((cluster.sql(SUMS)?, threads_count()?), (before, 1));
    Ok(())
}
