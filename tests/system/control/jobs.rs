//! A job completes once or fails cleanly, whichever process is killed at whichever step.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use serde_json::Value;

use super::{list, names, pid_of, sql};
use crate::backup::backups::Shelf;

const CREATION: [&str; 6] = [
    "job-registering-begin",
    "job-registering-end",
    "job-creating-volume-begin",
    "job-creating-volume-end",
    "job-starting-begin",
    "job-starting-end",
];
const BACKTRACK: [&str; 4] = [
    "job-requesting-begin",
    "job-requesting-end",
    "job-backtracking-begin",
    "job-backtracking-end",
];
const REMOVAL: [&str; 2] = ["job-removing-begin", "job-removing-end"];
const VICTIMS: [&str; 3] = ["command", "agent", "control"];

/// Every point with every victim in the long form, and otherwise with one of them in turn.
fn cases(points: &[&'static str], first_victim: usize) -> Vec<(&'static str, &'static str)> {
    let rounds = 0..test_support::scaled(1, VICTIMS.len());
    let round = |round| {
        (first_victim + round..)
            .zip(points)
            .map(|(at, point)| (*point, VICTIMS[at % VICTIMS.len()]))
    };
    rounds.flat_map(round).collect()
}

fn start(name: &str) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(name, &[])?.without_reader();
    let file = cluster.directory().join("run/crash");
    cluster.set_variable("BOREALIS_TEST_CRASH_FILE", file.to_str().context("a path in UTF-8")?);
    cluster.start()?;
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS n")?;
    Ok(cluster)
}

/// Runs a command, kills `victim` when its job reaches `point`, and returns the one job of the command once that has ended.
fn interrupt(cluster: &mut Cluster, arguments: &[&str], (point, victim): (&str, &str)) -> Result<Value> {
    let (file, jobs_count) = (cluster.directory().join("run/crash"), list(cluster, &["jobs"])?.len());
    let pid = if victim == "command" {
        String::new()
    } else {
        pid_of(cluster, victim)?
    };
    if victim != "command" {
        harness::expect_restart(victim);
    }
    std::fs::write(&file, format!("{point} {pid}"))?;
    let mut command = cluster.borealis_command(arguments).spawn()?;
    cluster.wait_for(point, SOON, |_| Ok(!file.exists()))?;
    if victim != "command" {
        let stat = || std::fs::read_to_string(format!("/proc/{pid}/stat"));
        cluster.wait_for("the victim's death", SOON, |_| {
            Ok(stat().ok().is_none_or(|stat| stat.contains(") Z ")))
        })?;
    }
    if victim == "agent" {
        cluster.start()?;
    }
    command.wait()?;
    cluster.wait_for("the control process", SOON, |cluster| {
        Ok(std::os::unix::net::UnixStream::connect(cluster.directory().join("run/control.sock")).is_ok())
    })?;
    cluster.wait_for("the job's end", SOON, |cluster| {
        Ok(list(cluster, &["jobs"])?.iter().all(|job| job["state"] != "running"))
    })?;
    let mut jobs = list(cluster, &["jobs"])?;
    ensure!(jobs.len() == jobs_count + 1, "{point}, {victim}: {jobs:?}");
    jobs.pop().context("a job")
}

fn succeeds(cluster: &mut Cluster, arguments: &[&str], case: (&str, &str)) -> Result<()> {
    let job = interrupt(cluster, arguments, case)?;
    ensure!(job["state"] == "succeeded", "{case:?}: {job}");
    ensure!(case.1 != "command" || job["resumptions_count"] == 1, "{case:?}: {job}");
    Ok(())
}

/// Creates a cluster at each case, checks it with `question`, and removes it again, interrupted as well.
fn check_creation(
    cluster: &mut Cluster,
    arguments: &[&str],
    cases: &[(&str, &str)],
    (question, answer): (&str, &str),
) -> Result<()> {
    let removals = VICTIMS
        .into_iter()
        .flat_map(|victim| REMOVAL.map(|point| (point, victim)));
    for (case, removal) in cases.iter().zip(removals.cycle()) {
        succeeds(cluster, arguments, *case)?;
        assert_eq!(names(cluster)?, ["main", "new"], "{case:?}");
        assert_eq!(sql(cluster, "new", question)?, answer, "{case:?}");
        cluster.borealis(&["cluster", "stop", "new"])?;
        succeeds(cluster, &["cluster", "remove", "new"], removal)?;
        assert_eq!(names(cluster)?, ["main"], "{removal:?}");
    }
    check_nothing_is_left(cluster)
}

fn check_nothing_is_left(cluster: &Cluster) -> Result<()> {
    cluster.wait_for("all other folders and segments to go", SOON, |cluster| {
        Ok(cluster.segments_count()? == 6 && std::fs::read_dir(cluster.directory().join("clusters"))?.count() == 0)
    })?;
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "1000");
    Ok(())
}

#[test]
fn an_interrupted_clone_is_completed_once() -> Result<()> {
    let rows = ("SELECT count(*) FROM t", "1000");
    check_creation(&mut start("job-clone")?, &["clone", "new"], &cases(&CREATION, 0), rows)
}

#[test]
fn an_interrupted_restore_is_completed_once() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("job-shelf")?, start("job-restore")?);
    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    cluster.borealis(&["backup", "now"])?;
    // The command dies before and after the volume is filled.
    let cases = [
        ("job-registering-begin", "command"),
        ("job-creating-volume-begin", "control"),
        ("job-creating-volume-end", "command"),
    ];
    let cases = test_support::scaled(cases.to_vec(), self::cases(&CREATION, 0));
    check_creation(
        &mut cluster,
        &["restore", "new"],
        &cases,
        ("SELECT count(*) FROM t", "1000"),
    )
}

#[test]
fn an_interrupted_creation_is_completed_once() -> Result<()> {
    let cases = test_support::scaled(vec![("job-starting-begin", "command")], cases(&CREATION, 0));
    let tables = ("SELECT count(*) FROM pg_class WHERE relname = 't'", "0");
    check_creation(&mut start("job-create")?, &["cluster", "create", "new"], &cases, tables)
}

#[test]
fn an_agent_that_dies_within_a_step_leaves_nothing_behind() -> Result<()> {
    let mut cluster = start("job-agent")?;
    succeeds(&mut cluster, &["clone", "new"], ("agent-cluster-add", "agent"))?;
    assert_eq!(sql(&cluster, "new", "SELECT count(*) FROM t")?, "1000");
    cluster.borealis(&["cluster", "stop", "new"])?;
    succeeds(
        &mut cluster,
        &["cluster", "remove", "new"],
        ("agent-cluster-remove", "agent"),
    )?;

    // The store has the change, and the cluster's file does not.
    succeeds(&mut cluster, &["clone", "new"], ("agent-change-committed", "agent"))?;
    cluster.borealis(&["cluster", "stop", "new"])?;
    succeeds(
        &mut cluster,
        &["cluster", "remove", "new"],
        ("agent-change-committed", "agent"),
    )?;

    // Without a quorum the clone fails, and the agent completes its rollback.
    cluster.lose_quorum()?;
    let file = cluster.directory().join("run/crash");
    std::fs::write(&file, "job-rolling-back-begin")?;
    ensure!(!cluster.borealis_output(&["clone", "new"])?.status.success() && !file.exists());
    cluster.regain_quorum()?;
    cluster.wait_for("the rollback", SOON, |cluster| {
        Ok(list(cluster, &["jobs"])?
            .last()
            .is_some_and(|job| job["state"] == "failed"))
    })?;
    assert_eq!(names(&cluster)?, ["main"]);
    check_nothing_is_left(&cluster)
}

#[test]
fn an_interrupted_backtrack_happens_once_or_not_at_all() -> Result<()> {
    let mut cluster = start("job-backtrack")?;
    let mut backtracks_count = 0;
    for case in cases(&BACKTRACK, 0) {
        cluster.sql("DELETE FROM t WHERE n = 0; INSERT INTO t VALUES (-1)")?;
        let lsn = cluster.sql("SELECT pg_current_wal_flush_lsn()")?;
        cluster.sql("INSERT INTO t VALUES (0)")?;
        let job = interrupt(&mut cluster, &["backtrack", "--to", &lsn], case)?;
        let was_requested = case != ("job-requesting-begin", "command");
        assert_eq!(
            job["state"],
            if was_requested { "succeeded" } else { "failed" },
            "{case:?}: {job}"
        );
        backtracks_count += usize::from(was_requested);
        let later_rows = cluster.sql("SELECT count(*) FROM t WHERE n = 0")?;
        assert_eq!(later_rows, if was_requested { "0" } else { "1" }, "{case:?}");
        let window = super::json(&cluster, &["backtrack", "--list"])?;
        assert_eq!(
            window["abandoned"].as_array().map(Vec::len),
            Some(backtracks_count),
            "{case:?}"
        );
    }
    Ok(())
}
