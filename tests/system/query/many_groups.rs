//! An aggregation with more groups than its memory holds.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, SOON, Session};

use super::answers::{Order, force, same_rows};
use super::pages::Pages;

const TABLE: &str =
    "CREATE TABLE visits AS SELECT n AS id, md5(n::text) AS page FROM generate_series(1, 600000) n; ANALYZE visits";
const TEMPORARY_FILES: &str = "SELECT count(*) FROM pg_ls_tmpdir()";

/// Their keys and values take 60 MB for the whole table.
fn query(rows_count: u32) -> String {
    format!(
        "SELECT sum(n * n), count(*) FROM (SELECT count(DISTINCT id) FROM visits WHERE id <= {rows_count} GROUP BY page) g (n)"
    )
}

#[test]
fn memory_stays_bounded_and_a_cancel_ends_all_work() -> Result<()> {
    let cluster = Cluster::up_without_reader("query-many-groups", &["work_mem=1MB", "jit=off"])?;
    let session = Session::open(cluster.url())?;
    session.sql(TABLE)?;
    force(&session, "local")?;
    session.sql("SET max_parallel_workers_per_gather = 0")?;
    let [few, many] = [60_000, 600_000].map(|rows_count| private_kilobytes_max(&session, rows_count));
    let (few, many) = (few?, many?);
    ensure!(many < few + 2048, "{few} kB, and {many} kB with ten times the groups");

    force(&session, "storage")?;
    session.sql("SET max_parallel_workers_per_gather = 2; SET parallel_tuple_cost = 0; RESET borealis.parallel_query_min_table_size")?;
    assert_eq!(same_rows(&session, &query(200_000), Order::Exact)?, ["200000|200000"]);
    let pages = Pages::of(&session, &query(200_000))?;
    ensure!(
        pages.merges == 1 && pages.parallel_scans == 1 && 0 < pages.in_storage,
        "{pages:?}"
    );
    cancel(&cluster, session)
}

/// The most memory of its own that the server process has had while it ran the query.
fn private_kilobytes_max(session: &Session, rows_count: u32) -> Result<u64> {
    let status = format!("/proc/{}/status", session.sql("SELECT pg_backend_pid()")?);
    std::thread::scope(|scope| {
        let (running, mut largest) = (scope.spawn(|| session.sql(&query(rows_count))), 0);
        while !running.is_finished() {
            let text = std::fs::read_to_string(&status)?;
            let size = text
                .lines()
                .find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
            largest = largest.max(size.context("RssAnon")?.parse()?);
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        assert_eq!(
            running.join().expect("the client does not panic")?,
            format!("{rows_count}|{rows_count}")
        );
        Ok(largest)
    })
}

/// The statement would scan the table a million times.
fn cancel(cluster: &Cluster, session: Session) -> Result<()> {
    let (status, other) = (cluster.status()?, Session::open(cluster.url())?);
    let nodes = status["storage"].as_array().context("storage nodes")?;
    let metric = |daemon: &serde_json::Value, name| {
        anyhow::Ok(scrape(daemon["metrics"].as_str().context("an address")?)?.total(name))
    };
    let scanned_pages = || {
        nodes
            .iter()
            .map(|node| metric(node, "storage_scan_pages_total"))
            .sum::<Result<f64>>()
    };
    let (process, before) = (session.sql("SELECT pg_backend_pid()")?, scanned_pages()?);
    let endless = format!(
        "DO $$ BEGIN FOR n IN 1..1000000 LOOP EXECUTE '{}'; END LOOP; END $$",
        query(600_000)
    );
    let running = std::thread::spawn(move || (session.refusal(&endless), session));
    cluster.wait_for("scans and temporary files", SOON, |_| {
        Ok(before < scanned_pages()? && other.sql(TEMPORARY_FILES)? != "0")
    })?;
    other.sql(&format!("SELECT pg_cancel_backend({process})"))?;
    let (refusal, session) = running.join().expect("the client does not panic");
    ensure!(refusal?.contains("canceling statement"));
    cluster.wait_for("the files to be removed", SOON, |_| {
        Ok(other.sql(TEMPORARY_FILES)? == "0")
    })?;
    let writer = cluster.writer()?;
    cluster.wait_for("the scans to close", SOON, |_| {
        Ok(metric(&writer, "instance_scans")? == 0.0)
    })?;
    cluster.wait_for("the nodes to stop scanning", SOON, |_| {
        let earlier = scanned_pages()?;
        std::thread::sleep(std::time::Duration::from_millis(300));
        Ok(scanned_pages()? == earlier)
    })?;
    assert_eq!(session.sql(&query(1000))?, "1000|1000");
    Ok(())
}
