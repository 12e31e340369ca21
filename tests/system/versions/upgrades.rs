//! Upgrades to later major versions. Where there is no later one, a version is upgraded to itself, which takes the same steps.

use std::fs;
use std::os::unix::net::UnixStream;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ledger, Major, SOON, Session, has_versions, hosts, postgresql_major};

use crate::control::{json, list, names, sql};

const SAME_MAJOR: &str = "BOREALIS_TEST_SAME_MAJOR_UPGRADE";
const CHANGES: &str = include_str!("upgraded_changes.sql");
const ROWS: &str = "SET enable_seqscan = off; SET jit = off;
    SELECT count(*), sum(hashtextextended(t::text, 0)::numeric), (SELECT count(*) FROM t WHERE tags @> '{5}'),
        (SELECT count(*) FROM t WHERE place <@ box '0,0,99,99'), (SELECT count(*) FROM t WHERE body = md5('7')), (SELECT sum(n) FROM numbers),
        lo_get(42), (SELECT count(*) FROM of_library), aws_commons.create_s3_uri('b', 'p', 'r') FROM t";
/// What only a clean shutdown keeps exactly.
const OF_WRITER: &str = "SELECT count(*), sum(id), (SELECT last_value FROM unlogged_id_seq), (SELECT last_value FROM t_id_seq) FROM unlogged";

/// `pg_upgrade` fails if its source was released later than its target, so the test runner may supply another release of 15.
pub(super) fn use_upgradable_release(cluster: &mut Cluster) {
    if let Ok(folder) = std::env::var(test_support::UPGRADE_SOURCE_VARIABLE) {
        cluster.set_variable("BOREALIS_POSTGRESQL_BIN", &folder);
    }
}

/// A cluster of several protection groups.
fn start(mut cluster: Cluster, major: Major, arguments: &[&str]) -> Result<Cluster> {
    cluster.set_variable(SAME_MAJOR, "1");
    use_upgradable_release(&mut cluster);
    cluster.set_variable(
        "BOREALIS_TEST_CRASH_FILE",
        &cluster.directory().join("run/crash").to_string_lossy(),
    );
    let shape = [
        "--engine-version",
        &major.to_string(),
        "--group-size",
        "16MiB",
        "--stripe-size",
        "1MiB",
    ];
    cluster.start_with(&[&shape, arguments].concat())?;
    cluster.script(&[include_str!("upgraded_objects.sql"), CHANGES].concat())?;
    Ok(cluster)
}

fn version_of(cluster: &Cluster, name: &str) -> Result<String> {
    sql(
        cluster,
        name,
        "SELECT current_setting('server_version_num')::int / 10000",
    )
}

fn previous_count(cluster: &Cluster) -> Result<usize> {
    Ok(json(cluster, &["upgrade", "--list"])?["previous"]
        .as_array()
        .context("a list")?
        .len())
}

fn check_structure(cluster: &Cluster) -> Result<()> {
    cluster.client("pg_amcheck", &["--heapallindexed"]).map(drop)
}

/// Upgrades, compares all rows on the writer and the readers, and changes the tables with the new version.
fn upgrade(cluster: &Cluster, major: Major) -> Result<()> {
    let (rows, of_writer) = (cluster.sql(ROWS)?, cluster.sql(OF_WRITER)?);
    cluster.sql("ALTER ROLE ALL SET geqo_effort = 7")?;
    let done = json(cluster, &["upgrade", "--engine-version", &major.to_string()])?;
    assert_eq!(cluster.sql("SHOW geqo_effort")?, "7");
    ensure!(done["notices"] == serde_json::json!([]), "{done}");
    assert_eq!(version_of(cluster, "main")?, major.to_string());
    assert_eq!((&cluster.sql(ROWS)?, cluster.sql(OF_WRITER)?), (&rows, of_writer));
    for reader in cluster.readers()? {
        assert_eq!(cluster.caught_up(&reader)?.sql(ROWS)?, rows);
    }
    assert_eq!(cluster.sql("SELECT count(*) FROM pg_stats WHERE tablename = 't'")?, "4");
    cluster.script(CHANGES)?;
    check_structure(cluster)
}

/// Creates a cluster `copy` with this command, checks it, and removes it.
fn check_copy(cluster: &Cluster, command: &[&str], major: Major, rows: &str) -> Result<()> {
    cluster.borealis(command)?;
    assert_eq!(
        (version_of(cluster, "copy")?, sql(cluster, "copy", ROWS)?.as_str()),
        (major.to_string(), rows),
        "{command:?}"
    );
    cluster.borealis(&["cluster", "stop", "copy"])?;
    cluster.borealis(&["cluster", "remove", "copy"]).map(drop)
}

#[test]
fn an_upgrade_keeps_rows_and_sessions_and_can_be_rolled_back() -> Result<()> {
    let major = if has_versions(&[Major::V18]) {
        Major::V18
    } else {
        postgresql_major()
    };
    let cluster = start(
        Cluster::prepare("upgrade", &["max_prepared_transactions=1"])?,
        postgresql_major(),
        &[],
    )?;
    cluster.configure_proxy(serde_json::json!({ "hold_ms_max": SOON.as_millis() as u64 }))?;
    cluster.sql("BEGIN; PREPARE TRANSACTION 'unfinished'")?;
    let refusal = cluster.refusal(&["upgrade", "--engine-version", &major.to_string()])?;
    ensure!(refusal.contains("prepared transactions: unfinished"), "{refusal}");
    cluster.sql("ROLLBACK PREPARED 'unfinished'")?;
    cluster.back_up_beside()?;

    let (before, session) = (cluster.sql(ROWS)?, Session::open(cluster.url())?);
    let ledger = Ledger::start_in_background(&cluster, 1)?;
    upgrade(&cluster, major)?;
    ledger.wait_for_more(10, SOON)?;
    cluster.kill_writer()?;
    ledger.wait_for_more(10, SOON)?;
    assert_eq!(ledger.troubles().dropped, 0);
    ledger.settle(&cluster)?;
    assert_eq!((names(&cluster)?.len(), previous_count(&cluster)?), (1, 1));
    cluster.borealis(&["backup", "now"])?;
    check_copy(&cluster, &["restore", "copy"], major, &session.sql(ROWS)?)?;

    ensure!(cluster.refusal(&["backtrack", "--undo"])?.contains("--rollback"));
    cluster.borealis(&["upgrade", "--rollback"])?;
    assert_eq!((cluster.sql(ROWS)?, previous_count(&cluster)?), (before, 0));
    assert_eq!(version_of(&cluster, "main")?, postgresql_major().to_string());
    Ok(())
}

/// An encrypted cluster with a tablespace, a restricted master user, a rotated password and a backup passes through these versions.
fn pass_through(majors: &[Major]) -> Result<()> {
    let cluster = Cluster::prepare("all-majors", &[])?;
    let (_, key) = cluster.generate_key("master.key")?;
    let cluster = start(cluster, majors[0], &["--key", &key, "--retention", "1h"])?;
    cluster.script("SET allow_in_place_tablespaces = on; CREATE TABLESPACE space LOCATION ''; CREATE DATABASE shop TABLESPACE space;
        ALTER INDEX t_pkey SET TABLESPACE space; ALTER TABLE unlogged SET TABLESPACE space")?;
    let password = cluster.directory().with_file_name("password");
    fs::write(&password, "a master's password")?;
    let mut set_master = cluster.borealis_command(&["password", "set-master", "master", "--restricted"]);
    ensure!(set_master.stdin(fs::File::open(password)?).status()?.success());
    // The test keeps logging in with the previous password.
    cluster.borealis(&["password", "rotate", "--grace", "1h"])?;
    cluster.back_up_beside()?;

    let mut earlier = Vec::new();
    for pair in majors.windows(2) {
        earlier.push((pair[0], cluster.sql(ROWS)?, cluster.sql("SELECT clock_timestamp()")?));
        upgrade(&cluster, pair[1])?;
        cluster.sql("SET SESSION AUTHORIZATION master; ALTER ROLE clerk LOGIN; GRANT pg_read_all_stats TO clerk")?;
    }
    cluster.borealis(&["failover"])?;
    cluster.borealis(&["backup", "now"])?;
    check_copy(
        &cluster,
        &["restore", "copy"],
        majors[majors.len() - 1],
        &cluster.sql(ROWS)?,
    )?;
    check_copy(
        &cluster,
        &["restore", "copy", "--snapshot", "first"],
        majors[0],
        &earlier[0].1,
    )?;
    for (major, rows, at) in &earlier {
        check_copy(&cluster, &["restore", "copy", "--at", at], *major, rows)?;
        check_copy(&cluster, &["clone", "copy", "--at", at], *major, rows)?;
        ensure!(
            cluster
                .refusal(&["backtrack", "--to", at])?
                .contains("another major version")
        );
    }
    let (major, rows, _) = earlier.pop().context("an upgrade")?;
    cluster.borealis(&["upgrade", "--rollback"])?;
    assert_eq!(
        (version_of(&cluster, "main")?, &cluster.sql(ROWS)?),
        (major.to_string(), &rows)
    );
    assert_eq!(
        cluster.borealis(&["upgrade", "--discard-previous"]).is_ok(),
        !earlier.is_empty()
    );
    assert_eq!(previous_count(&cluster)?, 0);
    cluster.borealis(&["backup", "now"])?;
    check_copy(&cluster, &["restore", "copy"], major, &rows)?;
    check_structure(&cluster)
}

#[test]
#[ignore = "needs all major versions of PostgreSQL"]
fn a_cluster_passes_through_all_versions_and_its_backups_restore() -> Result<()> {
    if !has_versions(&Major::ALL) {
        return Ok(());
    }
    pass_through(&Major::ALL)?;
    pass_through(&[Major::V15, Major::V18])
}

#[test]
#[ignore = "needs all major versions of PostgreSQL"]
fn what_the_new_version_would_lose_or_reject_is_refused_while_the_writer_runs() -> Result<()> {
    if !has_versions(&Major::ALL) {
        return Ok(());
    }
    let cluster = start(
        Cluster::prepare("obstacles", &["rds.logical_replication=on"])?.without_reader(),
        Major::V16,
        &[],
    )?;
    let epoch = cluster.epoch()?;
    for (cause, reason, remedy) in [
        (
            "ALTER SYSTEM SET db_user_namespace = off",
            "db_user_namespace",
            "ALTER SYSTEM RESET ALL",
        ),
        (
            "SELECT pg_create_logical_replication_slot('changes', 'pgoutput')",
            "would be lost: changes",
            "SELECT pg_drop_replication_slot('changes')",
        ),
        (
            "CREATE SUBSCRIPTION orders CONNECTION '' PUBLICATION p WITH (connect = false, slot_name = NONE)",
            "progress: orders",
            "DROP SUBSCRIPTION orders",
        ),
        (
            "CREATE EXTENSION adminpack",
            "not installed for PostgreSQL 17: adminpack",
            "DROP EXTENSION adminpack",
        ),
        (
            "CREATE TABLE routines (routine regproc)",
            "public.routines.routine",
            "DROP TABLE routines",
        ),
    ] {
        cluster.sql(cause)?;
        let refusal = cluster.refusal(&["upgrade", "--engine-version", "17"])?;
        ensure!(refusal.contains(reason), "{refusal}");
        cluster.sql(remedy)?;
    }
    ensure!(
        cluster
            .refusal(&["upgrade", "--engine-version", "15"])?
            .contains("earlier version")
    );
    cluster.borealis(&["upgrade", "--engine-version", "17", "--check"])?;
    assert_eq!((cluster.epoch()?, names(&cluster)?.len()), (epoch, 1));
    Ok(())
}

/// Returns when a process has reached the crash point.
fn await_crash_point(cluster: &Cluster) -> Result<()> {
    cluster
        .wait_for("the crash point", 2 * SOON, |_| {
            Ok(!cluster.directory().join("run/crash").exists())
        })
        .map(drop)
}

/// Waits for the end of all jobs, checks the cluster, and returns whether the last upgrade has succeeded.
fn check_whole(cluster: &Cluster, rows: &str) -> Result<bool> {
    cluster.wait_for("the end of the job", SOON, |_| {
        Ok(list(cluster, &["jobs"])?.iter().all(|job| job["state"] != "running"))
    })?;
    cluster.wait_for("the writer", SOON, |_| {
        cluster.sql("CREATE TABLE written (); DROP TABLE written").map(|_| true)
    })?;
    assert_eq!((cluster.sql(ROWS)?.as_str(), names(cluster)?.len()), (rows, 1));
    assert_eq!(
        json(cluster, &["upgrade", "--list"])?["engine_version"],
        version_of(cluster, "main")?
    );
    check_structure(cluster)?;
    let job = list(cluster, &["jobs"])?
        .into_iter()
        .rfind(|job| job["kind"] == "upgrade")
        .context("the job")?;
    Ok(job["state"] == "succeeded")
}

#[test]
#[ignore = "takes minutes, and needs all major versions of PostgreSQL"]
fn a_killed_writer_leaves_the_old_or_the_new_cluster() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    if !has_versions(&Major::ALL) {
        return Ok(());
    }
    let cluster = start(Cluster::prepare("writer-kills", &[])?, Major::V16, &[])?;
    let (rows, file) = (cluster.sql(ROWS)?, cluster.directory().join("run/crash"));
    for (point, target, result) in [
        ("upgrade-forked", "17", "16"),
        ("upgrade-converted", "17", "16"),
        ("upgrade-loading", "17", "16"),
        ("upgrade-loaded", "17", "16"),
        ("upgrade-committed", "17", "17"),
        ("upgrade-version-recorded", "18", "18"),
    ] {
        // The clone's writer passes the same points.
        fs::write(&file, "upgrade-rehearsed none")?;
        let mut command = cluster
            .borealis_command(&["upgrade", "--engine-version", target])
            .spawn()?;
        await_crash_point(&cluster)?;
        fs::write(&file, point)?;
        command.wait()?;
        ensure!(!file.exists(), "{point} was not reached");
        assert_eq!(check_whole(&cluster, &rows)?, target == result, "{point}");
        assert_eq!(version_of(&cluster, "main")?, result, "{point}");
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn the_job_upgrades_once_although_its_owner_is_killed_at_every_step() -> Result<()> {
    let mut cluster = start(
        Cluster::prepare("job-kills", &[])?.without_reader(),
        postgresql_major(),
        &[],
    )?;
    let (rows, file) = (cluster.sql(ROWS)?, cluster.directory().join("run/crash"));
    // The command dies while it creates the clone. From then on, the agent owns the job.
    fs::write(&file, "job-creating-volume-end")?;
    cluster.refusal(&["upgrade", "--engine-version", &postgresql_major().to_string()])?;
    for point in [
        "upgrade-rehearsed",
        "job-requesting-begin",
        "job-requesting-end",
        "job-upgrading-begin",
        "job-upgrading-end",
        "job-analyzing-end",
    ] {
        fs::write(&file, point)?;
        // It fails if the agent dies again meanwhile.
        cluster.borealis_output(&["up"])?;
        await_crash_point(&cluster)?;
        cluster.wait_for("the agent's death", SOON, |_| {
            Ok(UnixStream::connect(cluster.directory().join("run/agent.sock")).is_err())
        })?;
    }
    cluster.start()?;
    assert_eq!((check_whole(&cluster, &rows)?, previous_count(&cluster)?), (true, 1));
    Ok(())
}

#[test]
#[ignore = "takes minutes, and needs all major versions of PostgreSQL"]
fn all_hosts_follow_an_upgrade() -> Result<()> {
    if !has_versions(&Major::ALL) {
        return Ok(());
    }
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&["--engine-version", "17"])?;
        network.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS n")?;
        let writer = network.writer_host()?;
        let other = hosts.iter().find(|host| **host != writer).context("another host")?;
        other.borealis(&["upgrade", "--engine-version", "18"])?;
        writer.kill()?;
        network.wait_for("a writer on another host", || {
            other.sql("UPDATE t SET n = n").map(|_| true)
        })?;
        assert_eq!(
            other.sql("SELECT sum(n), current_setting('server_version_num')::int / 10000 FROM t")?,
            "500500|18"
        );
        Ok(())
    })
}
