//! The memory of a running server follows its capacity.

use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, Ledger, SOON, STOCK_SCANS, Session};
use serde_json::Value;
use test_support::scaled;

const MIB: u64 = 1 << 20;
/// Capacities in GiB. The small one has 128 MiB of buffers and 256 MiB of cache, and the large one 256 MiB and 1 GiB.
const SMALL: u64 = 1;
const LARGE: u64 = 4;
const SMALL_BUFFERS: u64 = 16_384;
/// The small sizes, and the server's other shared memory.
const SMALL_RESIDENT_BYTES_MAX: u64 = (128 + 256 + 128) * MIB;
const WRITER: &str = "instance-1";
const READER: &str = "reader-1";

/// With one row in each page, little WAL makes a table that exceeds the small cache.
const ROWS: u64 = 36_000;
const WIDE: &str = "
CREATE EXTENSION pg_prewarm;
CREATE TABLE wide (id int, n int, filler text) WITH (fillfactor = 10, autovacuum_enabled = off);";
/// Each open cursor keeps one buffer pinned.
const PIN: &str = "
CREATE FUNCTION pin(step int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE place tid; pinning refcursor; found_id int;
BEGIN
    FOR place IN SELECT ctid FROM wide WHERE id % step = 0 LOOP
        pinning := NULL;
        OPEN pinning FOR SELECT id FROM wide WHERE ctid = place;
        FETCH pinning INTO found_id;
    END LOOP;
END $$";

/// What an instance reports to its agent.
fn report(cluster: &Cluster, name: &str) -> Result<Value> {
    let mut line = String::new();
    UnixStream::connect(cluster.directory().join(format!("run/{name}.status")))?.read_to_string(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

fn request(cluster: &Cluster, gib: Option<u64>) -> Result<()> {
    let capacity = gib.map_or("off".to_owned(), |gib| (gib as f64 / 2.0).to_string());
    cluster.borealis(&["capacity", &capacity]).map(drop)
}

fn wait_for_capacity(cluster: &Cluster, name: &str, gib: Option<u64>) -> Result<()> {
    let waited = cluster.wait_for(&format!("a capacity of {gib:?} GiB for {name}"), SOON, |cluster| {
        let memory = &report(cluster, name)?["memory"];
        Ok(memory.is_object() && memory["capacity_bytes"].as_u64() == gib.map(|gib| gib << 30))
    });
    waited.map(drop)
}

fn resize(cluster: &Cluster, name: &str, gib: Option<u64>) -> Result<()> {
    request(cluster, gib)?;
    wait_for_capacity(cluster, name, gib)
}

/// Repeats `work` in another thread while `scenario` runs, at least once.
fn during(work: impl Fn() -> Result<()> + Sync, scenario: impl FnOnce() -> Result<()>) -> Result<()> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let working = scope.spawn(|| {
            work()?;
            while !is_over.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(scaled(100, 10)));
                work()?;
            }
            Ok(())
        });
        let outcome = scenario();
        is_over.store(true, Ordering::Relaxed);
        outcome.and(working.join().expect("the work does not panic"))
    })
}

fn process_bytes(pid: &str, field: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let mut words = status.split_whitespace().skip_while(|word| *word != field);
    Ok(words.nth(1).context("no such field")?.parse::<u64>()? << 10)
}

/// What the kernel has allocated for PostgreSQL's shared memory and page cache. Without the privilege to see that, it is the part that
/// the session's backend has touched.
fn resident_bytes(session: &Session) -> Result<u64> {
    let pid = session.sql("SELECT pg_backend_pid()")?;
    let allocated = || -> std::io::Result<u64> {
        let maps = std::fs::read_to_string(format!("/proc/{pid}/maps"))?;
        let shared = maps
            .lines()
            .filter(|line| line.contains("/dev/zero") || line.contains("memfd:"));
        let ranges = shared.filter_map(|line| line.split(' ').next());
        ranges
            .map(|range| Ok(512 * std::fs::metadata(format!("/proc/{pid}/map_files/{range}"))?.blocks()))
            .sum()
    };
    match allocated() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => process_bytes(&pid, "RssShmem:"),
        bytes => Ok(bytes?),
    }
}

fn counter(session: &Session, name: &str) -> Result<u64> {
    Ok(session
        .sql(&format!("SELECT borealis_counters()::json->>'{name}'"))?
        .parse()?)
}

fn require_small(session: &Session) -> Result<()> {
    let (buffers, pages) = (counter(session, "usable_buffers")?, counter(session, "cache_pages")?);
    ensure!(
        (SMALL_BUFFERS..SMALL_BUFFERS + 256).contains(&buffers),
        "{buffers} buffers"
    );
    ensure!(pages <= 2 * SMALL_BUFFERS, "{pages} cached pages");
    Ok(())
}

fn require_rows(session: &Session, updates_count: u64) -> Result<()> {
    let found = session.sql("SELECT count(*), sum(id), sum(n) FROM wide WHERE filler = lpad(id::text, 400)")?;
    ensure!(
        found == format!("{ROWS}|{}|{}", ROWS * (ROWS + 1) / 2, ROWS * updates_count),
        "{found}"
    );
    Ok(())
}

fn grow_and_fill(cluster: &Cluster, name: &str, session: &Session) -> Result<()> {
    resize(cluster, name, Some(LARGE))?;
    session.sql("SELECT pg_prewarm('wide')").map(drop)
}

fn shrink(cluster: &Cluster, name: &str, session: &Session) -> Result<()> {
    let before = resident_bytes(session)?;
    resize(cluster, name, Some(SMALL))?;
    let after = resident_bytes(session)?;
    println!("{name}: {} MiB, then {} MiB", before / MIB, after / MIB);
    ensure!(after + 64 * MIB < before, "{before} resident bytes became {after}");
    require_small(session)
}

#[test]
fn postgresql_follows_its_capacity_under_load() -> Result<()> {
    let cluster = Cluster::up("resize", &["bgwriter_lru_maxpages=0"])?;
    let session = Session::open(cluster.url())?;
    session.sql(WIDE)?;
    let ledger = Ledger::start_in_background(&cluster, 2)?;
    resize_during_a_bulk_load(&cluster, &session)?;
    for _ in 0..scaled(0, 50) {
        grow_and_fill(&cluster, WRITER, &session)?;
        shrink(&cluster, WRITER, &session)?;
        require_rows(&session, 0)?;
    }
    shrink_dirty_buffers(&cluster, &session)?;
    shrink_pinned_buffers(&cluster, &session)?;
    let troubles = ledger.troubles();
    ensure!(
        troubles.lost + troubles.unknown + troubles.dropped == 0,
        "a client had an error"
    );
    let writer = cluster.writer()?;
    ensure!(
        writer["pending_restart"].as_array().is_none_or(Vec::is_empty),
        "{writer}"
    );
    let metrics = scrape(writer["metrics"].as_str().context("an address")?)?;
    ensure!(metrics.value("instance_postgresql_starts_total")? == 1.0);
    ensure!(metrics.value("instance_capacity_bytes")? == (SMALL << 30) as f64);
    ensure!(6.0 <= metrics.total("instance_resizes_total"));
    ensure!(Some(3) <= report(&cluster, WRITER)?["backends"].as_u64());
    shrink_a_reader_and_promote_it(&cluster, &session)?;
    ledger.settle(&cluster).map(drop)
}

fn resize_during_a_bulk_load(cluster: &Cluster, session: &Session) -> Result<()> {
    let load = format!("INSERT INTO wide SELECT id, 0, lpad(id::text, 400) FROM generate_series(1, {ROWS}) id");
    let resizes = || {
        [LARGE, SMALL]
            .into_iter()
            .try_for_each(|gib| resize(cluster, WRITER, Some(gib)))
    };
    during(resizes, || session.sql(&load).map(drop))?;
    require_small(session)
}

/// The first shrink writes the buffers itself, and the second competes with checkpoints.
fn shrink_dirty_buffers(cluster: &Cluster, session: &Session) -> Result<()> {
    for has_checkpoints in [false, true] {
        grow_and_fill(cluster, WRITER, session)?;
        session.sql("UPDATE wide SET n = n + 1")?;
        match has_checkpoints {
            true => during(
                || cluster.sql("CHECKPOINT").map(drop),
                || shrink(cluster, WRITER, session),
            )?,
            false => shrink(cluster, WRITER, session)?,
        }
    }
    require_rows(session, 2)
}

/// Every run of buffers has a pin. In the long form there are more pins than the small capacity has buffers.
fn shrink_pinned_buffers(cluster: &Cluster, session: &Session) -> Result<()> {
    session.sql(PIN)?;
    grow_and_fill(cluster, WRITER, session)?;
    let pinning = Session::open(cluster.url())?;
    pinning.sql(&format!("BEGIN; SELECT pin({})", scaled(50, 2)))?;
    let before = resident_bytes(session)?;
    request(cluster, Some(SMALL))?;
    cluster.wait_for("the release of unpinned buffers", SOON, |_| {
        Ok(counter(session, "usable_buffers")? < 30_000 && resident_bytes(session)? < before)
    })?;
    require_rows(session, 2)?;
    ensure!(
        report(cluster, WRITER)?["memory"]["capacity_bytes"] == LARGE << 30,
        "pinned buffers were taken"
    );
    pinning.sql("COMMIT")?;
    wait_for_capacity(cluster, WRITER, Some(SMALL))?;
    require_small(session)
}

fn shrink_a_reader_and_promote_it(cluster: &Cluster, writer: &Session) -> Result<()> {
    grow_and_fill(cluster, READER, &cluster.caught_up(READER)?)?;
    writer.sql("UPDATE wide SET n = n + 1")?;
    let reader = cluster.caught_up(READER)?;
    require_rows(&reader, 3)?;
    shrink(cluster, READER, &reader)?;
    require_rows(&reader, 3)?;
    grow_and_fill(cluster, WRITER, writer)?;
    request(cluster, Some(SMALL))?;
    cluster.replace_writer(&["kill", WRITER])?;
    cluster.available(READER, "writer")?;
    wait_for_capacity(cluster, READER, Some(SMALL))?;
    let promoted = Session::open(cluster.url())?;
    require_rows(&promoted, 3)?;
    require_small(&promoted)?;
    // The descriptors of the buffers stay, and their number depends on the host.
    let all: u64 = promoted
        .sql("SELECT setting FROM pg_settings WHERE name = 'shared_buffers'")?
        .parse()?;
    cluster.wait_for("the release of both caches", SOON, |_| {
        Ok(resident_bytes(&promoted)? < SMALL_RESIDENT_BYTES_MAX + 1024 * all)
    })?;
    cluster.available(WRITER, "reader")?;
    require_small(&cluster.caught_up(WRITER)?)?;
    resize(cluster, READER, None)?;
    ensure!(counter(&promoted, "usable_buffers")? == all);
    require_rows(&promoted, 3)
}

#[test]
#[ignore = "It restarts a server with 8 GB of buffers."]
fn a_server_works_with_a_sixty_fourth_of_its_buffers_and_reports_its_ceiling() -> Result<()> {
    let cluster = Cluster::up_without_reader("ceiling", &["shared_buffers=8GB", "borealis.cache_size="])?;
    cluster.borealis(&["instance-class", "set", WRITER, "db.t4g.medium"])?;
    cluster.borealis(&["restart", WRITER])?;
    request(&cluster, Some(SMALL))?;
    cluster.borealis(&["instance-class", "set", WRITER, "db.serverless"])?;
    wait_for_capacity(&cluster, WRITER, Some(SMALL))?;
    ensure!(report(&cluster, WRITER)?["memory"]["capacity_bytes_max"] == LARGE << 30);
    for (range, is_pending) in [("0.5-2", false), ("0.5-3", true), ("0.5", false)] {
        cluster.borealis(&["capacity", range])?;
        let pending = cluster.status_with("pending restarts", |status| {
            status["instances"][0]["pending_restart"].as_array().cloned()
        })?;
        ensure!(pending.is_empty() != is_pending, "{pending:?} for {range}");
    }
    cluster.pgbench(&["-i", "-s", "2", "-F", "10"])?;
    cluster.pgbench(&["-n", "-S", "-c", "32", "-t", "2000"])?;
    require_small(&Session::open(cluster.url())?)
}

#[test]
#[ignore = "It waits for a pause."]
fn a_pause_releases_the_page_cache_and_keeps_its_disk_tier() -> Result<()> {
    const SUMS: &str = "SELECT count(*), sum(aid), sum(abalance) FROM pgbench_accounts";
    let settings = [
        "shared_buffers=1MB",
        "borealis.cache_size=4MB",
        "borealis.warm_start=off",
        STOCK_SCANS,
    ];
    let mut cluster = Cluster::prepare("paused-cache", &settings)?.without_reader();
    cluster.start_with(&["--cache-disk", "100MB"])?;
    cluster.pgbench(&["-i"])?;
    cluster.pgbench(&["-t", "200"])?;
    let sums = cluster.sql(SUMS)?;
    cluster.borealis(&["capacity", "0.5", "--pause-after", "1s"])?;
    cluster.wait_for("the pause", SOON, |cluster| {
        Ok(report(cluster, WRITER)?["is_paused"] == true)
    })?;
    cluster.borealis(&["capacity", "0.5", "--pause-after", "never"])?;
    let session = Session::open(cluster.url())?;
    let pages = counter(&session, "cache_pages")?;
    ensure!(pages < 400, "{pages} of 512 pages are in memory");
    ensure!(session.sql(SUMS)? == sums);
    ensure!(1000 < counter(&session, "cache_disk_hits")?);
    Ok(())
}

fn mariadb(cluster: &Cluster, statements: &str) -> Result<String> {
    let output = cluster
        .borealis_command(&["sql"])
        .args(["--", "-BNe", statements])
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[test]
fn mariadb_follows_its_capacity_under_load() -> Result<()> {
    // A temporary table fills the buffer pool without any redo log.
    const FILL: &str = "USE shop; CREATE TEMPORARY TABLE filler (text mediumblob) AS SELECT repeat('x', 1 << 20) AS text FROM seq_1_to_350";
    const TRANSFER: &str = "UPDATE shop.accounts SET n = n + IF(id % 200 = 0, 1, -1) WHERE id % 100 = 0";
    let mut cluster = Cluster::prepare("m-resize", &[])?.without_reader();
    cluster.start_with(&["--engine", "mariadb"])?;
    let sql = |statements: &str| mariadb(&cluster, statements);
    let pool_mib = || sql("SELECT @@innodb_buffer_pool_size >> 20");
    let (fixed, pid) = (pool_mib()?, report(&cluster, WRITER)?["postmaster_pid"].to_string());
    sql(
        "CREATE DATABASE shop; USE shop; CREATE TABLE accounts (id int PRIMARY KEY, n int) AS SELECT seq AS id, 0 AS n FROM seq_1_to_10000",
    )?;
    let grow_and_shrink = |_| {
        resize(&cluster, WRITER, Some(LARGE))?;
        ensure!(pool_mib()? == "1024");
        sql(FILL)?;
        let before = process_bytes(&pid, "RssAnon:")?;
        resize(&cluster, WRITER, Some(SMALL))?;
        let after = process_bytes(&pid, "RssAnon:")?;
        println!("{} MiB, then {} MiB", before / MIB, after / MIB);
        ensure!(after + 64 * MIB < before, "{before} resident bytes became {after}");
        ensure!(pool_mib()? == "256");
        Ok(())
    };
    during(
        || sql(TRANSFER).map(drop),
        || (0..scaled(1, 50)).try_for_each(grow_and_shrink),
    )?;
    ensure!(sql("SELECT count(*), sum(n), sum(n <> 0) FROM shop.accounts")? == "10000\t0\t100");
    let memory = &report(&cluster, WRITER)?["memory"];
    let (cached, cacheable) = (memory["cached_bytes"].as_u64(), memory["cacheable_bytes"].as_u64());
    ensure!(
        Some(0) < cached && (Some(240 * MIB)..Some(256 * MIB)).contains(&cacheable),
        "{memory}"
    );

    // An explicit size is a ceiling.
    let settings = cluster.directory().join("mariadb.cnf");
    std::fs::write(&settings, "innodb_buffer_pool_size = 512M\n")?;
    cluster.borealis(&["reload"])?;
    ensure!(pool_mib()? == "256");
    resize(&cluster, WRITER, Some(LARGE))?;
    ensure!(pool_mib()? == "512");
    std::fs::write(&settings, "")?;
    cluster.borealis(&["reload"])?;
    resize(&cluster, WRITER, None)?;
    ensure!(pool_mib()? == fixed);
    ensure!(report(&cluster, WRITER)?["postmaster_pid"].as_u64() == pid.parse().ok());
    Ok(())
}
