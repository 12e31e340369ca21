//! A crash that the cluster recovers from fails a test whose own assertions all hold.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session, signal};

/// Set in the process that runs the scenario.
const INNER_VARIABLE: &str = "BOREALIS_TEST_INNER";
const ASSERTIONS_HELD: &str = "all assertions have held";

/// Runs the calling test again in another process, where the teardown must fail it with this `finding`.
fn assert_fails_at_teardown(test: &str, finding: &str, fault: fn(&Cluster) -> Result<()>) -> Result<()> {
    if std::env::var_os(INNER_VARIABLE).is_some() {
        let mut cluster = Cluster::prepare("crash", &[])?.without_reader();
        cluster.copy_template(&[])?;
        cluster.set_variable(
            "BOREALIS_TEST_CRASH_FILE",
            &cluster.directory().join("run/crash").to_string_lossy(),
        );
        cluster.start()?;
        cluster.sql("CREATE TABLE t AS SELECT 42")?;
        fault(&cluster)?;
        cluster.wait_until_available()?;
        cluster.wait_for("the row", SOON, |_| Ok(cluster.sql("TABLE t")? == "42"))?;
        eprintln!(
            "{ASSERTIONS_HELD}\n{}",
            cluster.directory().with_file_name("").display()
        );
        return Ok(());
    }
    let output = Command::new(std::env::current_exe()?)
        .args(["--exact", &format!("operations::crash_check::{test}"), "--nocapture"])
        .env(INNER_VARIABLE, "1")
        .env_remove(test_support::LOGS_VARIABLE)
        .output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let is_reported = text
        .lines()
        .any(|line| line.starts_with(test_support::CRASH_MARKER) && line.contains(finding));
    let kept = text.lines().skip_while(|line| *line != ASSERTIONS_HELD).nth(1);
    ensure!(kept.is_some() && is_reported && !output.status.success(), "{text}");
    Ok(kept.map_or(Ok(()), std::fs::remove_dir_all)?)
}

#[test]
fn a_panic_in_a_storage_node_fails_its_test() -> Result<()> {
    assert_fails_at_teardown(
        "a_panic_in_a_storage_node_fails_its_test",
        "a panic at storage-start",
        |cluster| {
            let file = cluster.directory().join("run/crash");
            std::fs::write(&file, "storage-start panic")?;
            cluster.borealis(&["kill", "storage-1"])?;
            cluster.wait_for("the panic", SOON, |_| Ok(!file.exists())).map(drop)
        },
    )
}

#[test]
fn a_sigsegv_in_a_backend_fails_its_test() -> Result<()> {
    assert_fails_at_teardown("a_sigsegv_in_a_backend_fails_its_test", "signal 11", |cluster| {
        let (epoch, session) = (cluster.epoch()?, Session::open(cluster.url())?);
        signal("-SEGV", &session.sql("SELECT pg_backend_pid()")?)?;
        cluster
            .wait_for("the next writer", SOON, |_| Ok(epoch < cluster.epoch()?))
            .map(drop)
    })
}

#[test]
fn an_undeclared_restart_fails_its_test() -> Result<()> {
    assert_fails_at_teardown("an_undeclared_restart_fails_its_test", "name=storage-2", |cluster| {
        let pid = cluster.storage_node("storage-2")?["pid"].to_string();
        harness::run_tool(Command::new("kill").args(["-KILL", &pid]))?;
        cluster.log_with("agent", "SIGKILL").map(drop)
    })
}
