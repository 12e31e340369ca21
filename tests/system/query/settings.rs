//! `aurora_parallel_query` works wherever PostgreSQL's own settings do, and the work that it enables is counted.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, SOON, Session};
use serde_json::{Value, json};

use super::pages::Pages;
use super::server::parallel_mode;

const SHOW: &str = "SELECT setting, source, regexp_replace(sourcefile, '.*/', '') FROM pg_settings WHERE name = 'aurora_parallel_query'";
const SUM: &str = "SELECT sum(n) FROM numbers WHERE n < 1000";
const PREPARED: &str = "EXECUTE total";

#[test]
fn the_setting_applies_from_every_source_and_the_work_is_counted() -> Result<()> {
    let cluster = Cluster::up("query-settings", &["borealis.parallel_query_min_table_size=0"])?;
    cluster.sql(&format!(
        "CREATE TABLE numbers AS SELECT generate_series(1, 5000) n;
         CREATE ROLE analyst LOGIN PASSWORD '{}'; GRANT SELECT ON numbers TO analyst",
        cluster.password()
    ))?;
    assert_eq!(cluster.sql(SHOW)?, "on|default|");
    check_counters(&cluster, &Session::open(cluster.url())?, "instance-1", "writer")?;
    check_counters(&cluster, &cluster.caught_up("reader-1")?, "reader-1", "reader")?;
    check_files(&cluster)?;
    check_sessions(&cluster)
}

fn check_counters(cluster: &Cluster, session: &Session, name: &str, role: &str) -> Result<()> {
    let mut pages = Pages::default();
    for location in ["storage", "local"] {
        session.sql(&format!("SET borealis.parallel_query_location = {location}"))?;
        pages.add(session, SUM)?;
    }
    ensure!(0 < pages.local && 0 < pages.in_storage, "{pages:?}");
    cluster.wait_for("the status to have the pages", SOON, |cluster| {
        Ok(cluster.available(name, role)?["parallel_query"]["local_pages"] == pages.local)
    })?;
    let counters: Value = serde_json::from_str(&session.sql("SELECT borealis_counters()")?)?;
    let metrics = scrape(
        cluster.available(name, role)?["metrics"]
            .as_str()
            .context("an address")?,
    )?;
    for (counter, metric, expected) in [
        ("scans", "scans_total", 2),
        ("local_pages", "pages_total{location=\"local\"}", pages.local),
        ("storage_pages", "pages_total{location=\"storage\"}", pages.in_storage),
        ("storage_bytes", "storage_bytes_total", pages.storage_bytes),
    ] {
        assert_eq!(counters[format!("parallel_query_{counter}")], expected, "{counter}");
        assert_eq!(
            metrics.value(&format!("instance_parallel_query_{metric}"))?,
            expected as f64,
            "{metric}"
        );
    }
    Ok(())
}

/// PostgreSQL reads these files before it loads `shared_preload_libraries`.
fn check_files(cluster: &Cluster) -> Result<()> {
    let file = cluster.directory().join("postgresql.conf");
    std::fs::write(&file, "aurora_parallel_query = maybe")?;
    let refusal = cluster.refusal(&["reload"])?;
    ensure!(refusal.contains("line 1") && refusal.contains("Boolean"), "{refusal}");
    std::fs::write(&file, "Aurora_Parallel_Query = on")?;
    cluster.borealis(&["reload"])?;
    wait_for_setting(cluster, "on|configuration file|postgresql.conf")?;
    cluster.sql("ALTER SYSTEM SET aurora_parallel_query = off")?;
    cluster.borealis(&["restart"])?;
    wait_for_setting(cluster, "off|configuration file|postgresql.auto.conf")?;
    // Programs that the server starts could not load the library.
    cluster
        .sql("COPY (SELECT WHERE false) TO PROGRAM 'test -z \"$LD_PRELOAD\"'")
        .map(drop)
}

fn wait_for_setting(cluster: &Cluster, expected: &str) -> Result<()> {
    for session in [Session::open(cluster.url())?, cluster.caught_up("reader-1")?] {
        cluster.wait_for(expected, SOON, |_| Ok(session.sql(SHOW)? == expected))?;
    }
    Ok(())
}

fn check_sessions(cluster: &Cluster) -> Result<()> {
    let url = cluster.url().replace("//postgres:", "//analyst:");
    cluster.sql("ALTER DATABASE postgres SET aurora_parallel_query = on")?;
    assert_eq!(cluster.sql_at(&url, SHOW)?, "on|database|");
    cluster.sql_at(&url, "ALTER ROLE analyst SET aurora_parallel_query = off")?;
    assert_eq!(cluster.sql_at(&url, SHOW)?, "off|user|");
    assert_eq!(
        cluster.sql_at(&format!("{url}?options=-caurora_parallel_query%3Don"), SHOW)?,
        "on|client|"
    );
    Session::open(cluster.url())?.refusal("SET borealis.parallel_query_injected_bug = old_lsn")?;

    cluster.configure_proxy(json!({ "backends_max": 1 }))?;
    let is_used = |session| anyhow::Ok(Pages::of(session, PREPARED)? != Pages::default());
    let sessions = [Session::open(&url)?, Session::open(&url)?];
    for session in &sessions {
        session.sql(&format!("PREPARE total AS {SUM}"))?;
        ensure!(!is_used(session)?);
    }
    let [enabled, disabled] = &sessions;
    for (statement, expected) in [
        ("SET aurora_parallel_query = on", true),
        ("BEGIN; SET borealis.parallel_query_min_table_size = '1GB'", false),
        ("ROLLBACK", true),
    ] {
        enabled.sql(statement)?;
        assert_eq!(is_used(enabled)?, expected, "{statement}");
    }
    let in_worker = format!(
        "SET LOCAL {}; SELECT current_setting('aurora_parallel_query')",
        parallel_mode()
    );
    assert_eq!(enabled.sql(&in_worker)?, "on");
    cluster.replace_writer(&["failover"])?;
    for _ in 0..2 {
        ensure!(is_used(enabled)? && !is_used(disabled)?);
    }
    Ok(())
}
