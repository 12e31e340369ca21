//! `borealis upgrade` under load. The new builds are copies of this one with other bytes.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use harness::hosts::{self, DIRECTORY, DISK, Host, Ledger, Network};
use harness::{Lines, SOON, Session, end_of, postgresql_bin};
use serde_json::Value;

/// The agent cannot create its lock file.
const BROKEN_AGENT: Option<&str> = Some(r"s|run/agent\.lock|run/agent/lock|g");
/// The embedded libraries claim to have 32 bits, so the upgrade fails late, at the first reader.
const BROKEN_LIBRARIES: Option<&str> = Some(r"s|(?<!^)\x7fELF\x02\x01\x01|\x7fELF\x01\x01\x01|g");

/// Installs another build where every host sees it. A defect is a substitution in the program's bytes.
pub(crate) fn build(network: &Network, name: &str, defect: Option<&str>) -> Result<PathBuf> {
    if defect == BROKEN_LIBRARIES {
        harness::expect_restart(harness::INSTANCES);
    }
    let path = network.shared_folder().join(name);
    let copied = Command::new("strip")
        .arg("-o")
        .args([&path, &harness::program()])
        .status()?;
    let script = format!("{}; $_ .= '{name}'", defect.unwrap_or_default());
    let changed = Command::new("perl")
        .args(["-0777", "-pi", "-e", &script])
        .arg(&path)
        .status()?;
    assert!(copied.success() && changed.success());
    Ok(path)
}

pub(crate) fn upgrade(host: &Host, program: &Path) -> Result<Vec<String>> {
    let result: Value = serde_json::from_str(&host.shell(&format!("{} upgrade --json", program.display()))?)?;
    Ok(serde_json::from_value(result["steps"].clone())?)
}

#[track_caller]
fn assert_fails(host: &Host, program: &Path, reason: &str) {
    let error = upgrade(host, program).expect_err("the upgrade fails");
    assert!(error.to_string().contains(reason), "{error}");
}

/// Checks that the directory has only this program, and that no process runs a file that was replaced.
pub(crate) fn assert_runs(host: &Host, program: &Path) -> Result<()> {
    let files = host.shell(&format!(
        "cmp {} {DIRECTORY}/bin/borealis; ls {DIRECTORY}/bin",
        program.display()
    ))?;
    assert_eq!(files.trim(), "borealis");
    let running = host.shell("stat -L -c '%n has %h links' /proc/[0-9]*/exe || true")?;
    assert!(!running.contains("has 0 links"), "{running}");
    Ok(())
}

fn idle_session(host: &Host) -> Result<Session> {
    let session = Session::open(&host.url()?)?;
    session.sql("SET work_mem = '123kB'").map(|_| session)
}

fn assert_no_client_was_dropped(network: &Network, ledger: Ledger, idle: &[Session]) -> Result<()> {
    ledger.wait_for_more(20)?;
    for session in idle {
        assert_eq!(session.sql("SHOW work_mem")?, "123kB");
    }
    assert_eq!(ledger.troubles().dropped, 0, "{:?}", ledger.last_error());
    ledger.settle(network)
}

#[test]
fn one_host_rolls_back_a_failing_build_and_completes_an_interrupted_upgrade() -> Result<()> {
    hosts::isolated(|network| {
        let host = network.add_host("a")?;
        host.up(&[])?;
        let (ledger, idle) = (Ledger::start(network, 2)?, idle_session(&host)?);
        assert_fails(
            &host,
            &build(network, "broken", BROKEN_LIBRARIES)?,
            "was rolled back: reader-1",
        );
        let new = build(network, "new", None)?;
        let plan = host.shell(&format!("{} upgrade --dry-run", new.display()))?;
        assert!(plan.contains("fail over from instance-1"), "{plan}");
        assert_runs(&host, &harness::program())?;

        let script = format!("echo $$ >{DISK}/pid; exec {} upgrade", new.display());
        let mut first = host
            .command("sh")
            .args(["-c", &script])
            .stdout(Stdio::piped())
            .spawn()?;
        let progress = Lines::of(first.stdout.take().context("its output")?);
        progress.wait_for("a storage node", SOON, |line| line.contains("storage-2"))?;
        host.shell(&format!("kill -KILL $(cat {DISK}/pid)"))?;
        end_of(&mut first, "the first upgrade", SOON)?;

        let steps = upgrade(&host, &new)?;
        assert!(!steps.concat().contains("storage-1"), "{steps:?}");
        assert_runs(&host, &new)?;
        assert_eq!(upgrade(&host, &new)?, [""; 0]);
        assert_no_client_was_dropped(network, ledger, &[idle])
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_service_with_mariadb_and_a_stopped_clone_stays_in_the_foreground() -> Result<()> {
    hosts::isolated(|network| {
        let host = network.add_host("a")?;
        host.up(&["--engine", "mariadb"])?;
        host.shell("borealis clone copy; borealis cluster stop copy; borealis down")?;
        let script = format!("echo $$ >{DISK}/pid; exec borealis up --foreground");
        let mut service = host.command("sh").args(["-c", &script]).spawn()?;
        network.wait_for("the service", || Ok(host.sql("SELECT 1")? == "1"))?;
        let (ledger, new) = (Ledger::start(network, 2)?, build(network, "new", None)?);

        host.borealis(&["pause", "storage-1"])?;
        assert_fails(&host, &new, "nothing was upgraded: storage-1");
        host.borealis(&["start", "storage-1"])?;
        assert_fails(
            &host,
            &build(network, "broken", BROKEN_AGENT)?,
            "was rolled back: replace the agent",
        );
        assert!(upgrade(&host, &new)?.concat().contains("of copy"));
        ledger.wait_for_more(20)?;
        ledger.settle(network)?;

        host.shell(&format!("kill $(cat {DISK}/pid)"))?;
        assert!(end_of(&mut service, "the service", SOON)?.success());
        assert!(host.sql("SELECT 1").is_err());
        Ok(())
    })
}

#[test]
#[ignore = "repeats the upgrade of one host six times"]
fn three_hosts_upgrade_borealis_and_postgresql_without_dropping_a_client() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.add_three_hosts()?;
        for host in &hosts {
            // Each host gets its own copy of PostgreSQL's programs, so that the test can replace them.
            host.shell(&format!(
                "cp -a {0} {DISK}/engine; mount --bind {DISK}/engine {0}",
                postgresql_bin()
            ))?;
        }
        network.form_cluster(&hosts, &[])?;
        let (ledger, [a, b, c]) = (Ledger::start(network, test_support::scaled(3, 6))?, &hosts);
        let idle = hosts.iter().map(idle_session).collect::<Result<Vec<_>>>()?;
        let new = build(network, "new", None)?;

        a.shell(&format!("cp {} {DISK}/new", new.display()))?;
        assert_fails(a, &Path::new(DISK).join("new"), "nothing was upgraded: host-2");
        if test_support::is_long() {
            assert_fails(
                a,
                &build(network, "broken", BROKEN_LIBRARIES)?,
                "was rolled back: reader",
            );
        }
        hosts
            .iter()
            .try_for_each(|host| assert_runs(host, &harness::program()))?;

        upgrade(b, &new)?;
        for host in &hosts {
            assert_runs(host, &new)?;
            host.shell(&format!(
                "cd {DISK}/engine; cp postgres postgres.new; mv postgres.new postgres"
            ))?;
        }
        let steps = upgrade(c, &new)?.concat();
        assert!(steps.contains("fail over") && !steps.contains("storage"), "{steps}");
        hosts.iter().try_for_each(|host| assert_runs(host, &new))?;
        network.wait_until_redundant()?;
        assert_no_client_was_dropped(network, ledger, &idle)
    })
}
