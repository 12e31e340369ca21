//! `borealis clone` and `borealis cluster`: further clusters that share files with their originals, and are free of them.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ledger, SOON};
use serde_json::Value;

const SUM: &str = "SELECT count(*), sum(hashtext(filler)::bigint) FROM big";
const BIG: &str = "CREATE TABLE big AS SELECT i, repeat(md5(i::text), 9) AS filler FROM generate_series(1, 60000) i";

fn listed(cluster: &Cluster) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(
        &cluster.borealis(&["cluster", "list", "--json"])?,
    )?)
}

fn url(cluster: &Cluster, name: &str) -> Result<String> {
    let found = listed(cluster)?.into_iter().find(|one| one["name"] == name);
    let url = found.and_then(|one| Some(one["endpoint"].as_str()?.to_owned()));
    url.with_context(|| format!("{name} is not listed"))
}

fn sql(cluster: &Cluster, name: &str, statements: &str) -> Result<String> {
    cluster.sql_at(&url(cluster, name)?, statements)
}

#[test]
fn clones_have_every_row_whatever_becomes_of_their_originals_and_of_the_nodes() -> Result<()> {
    let mut cluster = Cluster::prepare("clones", &["shared_buffers=2MB"])?;
    cluster.start_with(&["--group-size", "8MiB", "--stripe-size", "1MiB", "--retention", "0"])?;
    cluster.sql(BIG)?;
    let original = cluster.sql(SUM)?;
    let ledger = Ledger::start(&cluster, 2)?;
    ledger.wait_for_more(50, SOON)?;
    let acknowledged = ledger.acknowledged();
    cluster.borealis(&["clone", "staging"])?;
    let rows: usize = sql(&cluster, "staging", "SELECT count(*) FROM ledger")?.parse()?;
    ensure!(acknowledged <= rows, "{rows} of {acknowledged} acknowledged rows");
    ledger.wait_for_more(50, SOON)?;
    ledger.settle(&cluster)?;

    sql(
        &cluster,
        "staging",
        "UPDATE big SET filler = reverse(filler) WHERE i % 3 = 0",
    )?;
    let changed = sql(&cluster, "staging", SUM)?;
    ensure!(
        changed != original && cluster.sql(SUM)? == original,
        "they are not free of each other"
    );
    cluster.sql("TRUNCATE big")?;
    cluster.borealis(&["cluster", "stop", "staging"])?;
    cluster.borealis(&["clone", "grandchild", "--from", "staging"])?;

    // The stopped cluster's copies move, too.
    cluster.borealis(&["storage", "add", "--zone", "a"])?;
    cluster.borealis(&["storage", "drain", "storage-1"])?;
    cluster.borealis(&["storage", "remove", "storage-1"])?;
    cluster.borealis(&["az", "fail", "b"])?;
    cluster.borealis(&["cluster", "start", "staging"])?;
    ensure!(
        sql(&cluster, "staging", SUM)? == changed,
        "after a drain, without a zone"
    );
    cluster.borealis(&["az", "restore", "b"])?;

    let segments = cluster.segments_count()?;
    cluster.borealis(&["cluster", "stop", "staging"])?;
    cluster.borealis(&["cluster", "remove", "staging"])?;
    cluster.wait_for("its segments to go", SOON, |cluster| {
        Ok(cluster.segments_count()? + 18 <= segments)
    })?;
    cluster.kill_everything()?;
    cluster.start()?;
    cluster.borealis(&["storage", "scrub", "--all", "--wait"])?;
    ensure!(sql(&cluster, "grandchild", SUM)? == changed, "without its original");
    ensure!(listed(&cluster)?.len() == 2);
    Ok(())
}

#[test]
fn a_clone_has_the_settings_but_neither_the_password_nor_the_jobs_of_its_original() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("clone-own", &[])?;
    cluster.script("ALTER SYSTEM SET work_mem = '9MB';\nCREATE TABLE t AS SELECT 1 AS n;\n")?;
    let before = cluster.sql("SELECT clock_timestamp()")?;
    cluster.sql("UPDATE t SET n = 2")?;
    let said = cluster.borealis(&["clone", "früher", "--at", &before])?;
    ensure!(
        said.lines()
            .next()
            .is_some_and(|line| line.ends_with("subscriptions and pg_cron off")),
        "{said}"
    );
    let own = "SELECT n, current_setting('work_mem'), current_setting('max_logical_replication_workers') FROM t";
    ensure!(sql(&cluster, "früher", own)? == "1|9MB|0");
    let clone = url(&cluster, "früher")?;
    let with_old_password = format!(
        "postgres://postgres:{}@{}",
        cluster.password(),
        clone.rsplit('@').next().context("a host")?
    );
    let refused = cluster
        .sql_at(&with_old_password, "SELECT 1")
        .expect_err("the original's password");
    ensure!(
        refused.to_string().contains("password authentication failed"),
        "{refused}"
    );
    ensure!(
        cluster
            .refusal(&["backtrack", "--cluster", "früher", "--to", &before])?
            .contains("did not exist yet")
    );

    // It is a cluster like any other.
    cluster.borealis(&["reader", "add", "--cluster", "früher"])?;
    cluster.borealis(&["failover", "--cluster", "früher"])?;
    let born = sql(&cluster, "früher", "SELECT clock_timestamp()")?;
    sql(&cluster, "früher", "UPDATE t SET n = 3")?;
    cluster.borealis(&["backtrack", "--cluster", "früher", "--to", &born])?;
    cluster.borealis(&["clone", "jobs", "--cluster", "früher", "--with-jobs"])?;
    ensure!(sql(&cluster, "jobs", own)? == "1|9MB|4");
    // The rules that kept clients out of its first start are none to go back to.
    let said = cluster.borealis(&["settings", "--cluster", "jobs"])?;
    ensure!(!said.contains("pg_hba.conf"), "{said}");

    // A stopped cluster stays so, and the directory moves with all of them.
    cluster.borealis(&["cluster", "stop", "main"])?;
    cluster.borealis(&["down"])?;
    ensure!(cluster.processes().is_empty(), "something outlives `down`");
    std::fs::remove_dir_all(cluster.replace_by_copy()?)?;
    cluster.start()?;
    let states: Vec<Value> = listed(&cluster)?.iter().map(|one| one["state"].clone()).collect();
    ensure!(states == ["stopped", "available", "available"], "{states:?}");
    ensure!(sql(&cluster, "früher", own)? == "1|9MB|0");
    cluster.borealis(&["cluster", "start", "main"])?;
    ensure!(cluster.sql("SELECT n FROM t")? == "2");
    Ok(())
}

#[test]
fn what_is_refused_leaves_nothing_behind() -> Result<()> {
    let cluster = Cluster::up("clone-refused", &[])?;
    cluster.borealis(&["clone", "one"])?;
    let refuses = |arguments: &[&str], why: &str| {
        let said = cluster.refusal(arguments)?;
        ensure!(said.contains(why) && said.contains("hint:"), "{arguments:?}: {said}");
        Ok(())
    };
    refuses(&["clone", "one"], "already")?;
    refuses(&["clone", "main"], "already")?;
    refuses(&["clone", "../two"], "no name for a cluster")?;
    refuses(&["clone", "two", "--from", "none"], "there are: main, one")?;
    refuses(&["clone", "two", "--at", "3h"], "before the retention period")?;
    refuses(&["clone", "two", "--port", &cluster.port().to_string()], "is in use")?;
    refuses(&["cluster", "remove", "one"], "is running")?;
    refuses(&["cluster", "remove", "main"], "is running")?;
    refuses(&["down", "--cluster", "one"], "cluster stop one")?;
    cluster.lose_quorum()?;
    refuses(&["clone", "two"], "missing: storage-1, storage-2, storage-3")?;
    cluster.regain_quorum()?;
    ensure!(listed(&cluster)?.len() == 2);
    cluster.wait_for("the unborn segments to go", SOON, |cluster| {
        Ok(cluster.segments_count()? == 12)
    })?;
    cluster.borealis(&["clone", "two"]).map(drop)
}
