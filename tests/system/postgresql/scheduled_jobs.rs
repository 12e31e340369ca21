//! The jobs of pg_cron run on the writer of their own cluster.

use anyhow::Result;
use harness::{Cluster, SOON};

/// pg_cron runs such a job whenever its launcher starts, so nothing waits for the next minute.
const JOB: &str = "CREATE EXTENSION pg_cron; CREATE TABLE runs (n int);
    SELECT cron.schedule('@reboot', 'INSERT INTO runs VALUES (1)')";
const RUNS: &str = "SELECT count(*) FROM runs";
/// The postmaster logs this when it will not start the launcher again.
const NO_LAUNCHER: &str = r#"unregistering background worker "pg_cron launcher""#;

fn sql_in(cluster: &Cluster, name: &str, statement: &str) -> Result<String> {
    let url = cluster.borealis(&["connection-string", "--cluster", name])?;
    cluster.sql_at(url.trim(), statement)
}

fn wait_for_runs(cluster: &Cluster, name: &str, count: &str) -> Result<()> {
    let has_run = |cluster: &Cluster| Ok(sql_in(cluster, name, RUNS)? == count);
    cluster
        .wait_for(&format!("run {count} in {name}"), SOON, has_run)
        .map(drop)
}

#[test]
fn a_job_follows_a_failover_and_runs_in_a_clone_only_on_request() -> Result<()> {
    if !stock_postgresql::folder("--pkglibdir").join("pg_cron.so").exists() {
        test_support::skip("pg_cron is not installed for this major version");
        return Ok(());
    }
    let cluster = Cluster::up("pg-cron", &["shared_preload_libraries=pg_cron"])?;
    // The launcher has begun its loop, so it leaves the job to the next one.
    cluster.log_with("instance-1", "pg_cron scheduler started")?;
    cluster.sql(JOB)?;
    cluster.available("reader-1", "reader")?;
    cluster.borealis(&["failover"])?;
    wait_for_runs(&cluster, "main", "1")?;

    // Not even this setting of the original lets the job of a copy reach it.
    cluster.sql("ALTER SYSTEM SET cron.use_background_workers = off")?;
    cluster.borealis(&["clone", "active", "--with-jobs"])?;
    wait_for_runs(&cluster, "active", "2")?;

    cluster.sql("ALTER SYSTEM SET log_min_messages = debug1")?;
    cluster.borealis(&["clone", "passive"])?;
    cluster.wait_for("the end of the launcher", SOON, |cluster| {
        let log = cluster.borealis(&["logs", "writer", "--cluster", "passive"])?;
        Ok(log.replace('\\', "").contains(NO_LAUNCHER))
    })?;
    assert_eq!(sql_in(&cluster, "passive", RUNS)?, "1");
    assert_eq!(cluster.sql(RUNS)?, "1");
    Ok(())
}
