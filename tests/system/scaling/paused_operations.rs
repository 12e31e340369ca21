//! Commands and background tasks on a cluster that has paused automatically.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, hosts, run_tool, signal};
use serde_json::Value;

use super::PAUSE_SOON;

const CREATE: &str = "CREATE TABLE kept AS SELECT 7 AS n";
const READ: &str = "SELECT n FROM kept";

fn run(cluster: &Cluster, command: &str) -> Result<String> {
    cluster.borealis(&Vec::from_iter(command.split(' ')))
}

fn json(cluster: &Cluster, command: &str) -> Result<Value> {
    Ok(serde_json::from_str(&run(cluster, &format!("{command} --json"))?)?)
}

fn is_paused(status: &Value) -> bool {
    let has_no_server = |instance: &Value| instance["state"] == "auto-paused" && instance["pid"].is_null();
    status["instances"]
        .as_array()
        .is_some_and(|all| all.iter().all(has_no_server))
}

/// It polls `status`, which therefore must not keep a cluster awake.
fn wait_for_pause(cluster: &Cluster, name: &str) -> Result<()> {
    let command = format!("status --cluster {name}");
    cluster
        .wait_for("a pause", SOON, |_| Ok(is_paused(&json(cluster, &command)?)))
        .map(drop)
}

fn paused_cluster(name: &str) -> Result<Cluster> {
    let cluster = Cluster::up(name, &[])?;
    cluster.sql(CREATE)?;
    cluster.borealis(PAUSE_SOON)?;
    wait_for_pause(&cluster, "main")?;
    Ok(cluster)
}

/// Fails if a server of `main` starts during the work.
fn without_resume(cluster: &Cluster, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let starts = || anyhow::Ok(cluster.log("instance-1")?.matches("starting PostgreSQL 1").count());
    let before = starts()?;
    work()?;
    ensure!(
        0 < before && starts()? == before,
        "the cluster was resumed:\n{}",
        cluster.log("instance-1")?
    );
    Ok(())
}

fn wait_for_metric(cluster: &Cluster, metric: &str, wanted: f64) -> Result<()> {
    let command = format!("metrics {metric} --since 1m --period 1s");
    let has_value = |_: &Cluster| {
        let history = json(cluster, &command)?;
        Ok(history["series"][0]["values"]
            .as_array()
            .and_then(|all| all.last()?.as_f64())
            == Some(wanted))
    };
    cluster.wait_for(metric, SOON, has_value).map(drop)
}

#[test]
fn a_paused_cluster_is_healthy_and_resumes_only_for_what_needs_a_server() -> Result<()> {
    let cluster = paused_cluster("paused")?;
    without_resume(&cluster, || {
        cluster.wait_for("health", SOON, |_| run(&cluster, "status --check").map(|_| true))?;
        let volume = cluster.status_with("the volume", |status| {
            is_paused(status).then(|| status["volume"].clone())
        })?;
        ensure!(
            volume["size_bytes"].is_u64() && volume["durable_lsn"].is_string(),
            "{volume}"
        );
        for command in ["status", "cluster list", "reader list"] {
            cluster.wait_for(command, SOON, |_| Ok(run(&cluster, command)?.contains("auto-paused")))?;
        }
        for command in [
            "capacity",
            "clients",
            "insights",
            "settings",
            "password rotate --dry-run",
            "retention 2h",
        ] {
            run(&cluster, command)?;
        }
        assert!(cluster.refusal(&["up"])?.contains("running already"));
        wait_for_metric(&cluster, "CPUUtilization", 0.0)?;
        wait_for_metric(&cluster, "InstanceAvailable", 1.0)?;
        cluster.back_up_beside()?;
        assert_eq!(
            cluster.sql_at(&cluster.printed_endpoint(&run(&cluster, "clone copy")?)?, READ)?,
            "7"
        );
        Ok(())
    })?;

    assert_eq!(json(&cluster, "failover")?["writer"], "reader-1");
    wait_for_pause(&cluster, "copy")?;
    let rotated = json(&cluster, "password rotate --cluster copy")?;
    assert_eq!(cluster.sql_at(rotated["url"].as_str().context("a URL")?, READ)?, "7");
    assert_eq!(cluster.sql(READ)?, "7");
    Ok(())
}

#[test]
#[ignore = "waits for the storage nodes and the backup"]
fn the_volume_and_the_backup_are_maintained_during_a_pause() -> Result<()> {
    let cluster = paused_cluster("paused-volume")?;
    without_resume(&cluster, || {
        cluster.back_up_beside()?;
        let folder = json(&cluster, "backup")?["url"].as_str().context("a URL")?.to_owned();
        run(&cluster, &format!("backup to {folder} --every 1s"))?;
        let restorable = |status: &Value| Some(status["backup"]["archive"]["spans"][0]["until"].as_str()?.to_owned());
        let mut latest = None;
        for _ in 0..3 {
            latest = Some(cluster.status_with("a later restorable time", |status| {
                restorable(status).filter(|time| latest.as_ref() < Some(time))
            })?);
        }
        run(
            &cluster,
            &format!("encryption on --key {}", cluster.generate_key("master")?.1),
        )?;
        cluster.wait_until_encrypted("main")?;
        run(&cluster, "stop storage-3")?;
        wait_for_metric(&cluster, "UnavailableSegments", 1.0)?;
        run(&cluster, "storage add --zone b")?;
        run(&cluster, "storage replace storage-3")?;
        wait_for_metric(&cluster, "UnavailableSegments", 0.0)
    })?;
    let events = run(&cluster, "events")?;
    ensure!(!events.contains("fail") && !events.contains("ALARM"), "{events}");
    assert_eq!(cluster.sql(READ)?, "7");
    Ok(())
}

/// Each command gets a cluster of its own, so that the waits for their pauses overlap.
#[test]
#[ignore = "creates many clusters"]
fn changes_and_failures_of_paused_clusters() -> Result<()> {
    const COMMANDS: [&str; 9] = [
        "parameter set work_mem=7MB",
        "reload",
        "restart",
        "password reset --keep",
        "reader add",
        "failover",
        "backtrack --to 1s",
        "kill instance-1",
        "kill proxy",
    ];
    let mut cluster = Cluster::prepare("pauses", &[])?.without_reader();
    cluster.take_more_ports();
    cluster.start_with(&[])?;
    cluster.sql(CREATE)?;
    cluster.borealis(PAUSE_SOON)?;
    let clone = |name: &str| anyhow::Ok(cluster.printed_endpoint(&run(&cluster, &format!("clone {name}"))?)?);
    let (frozen, _) = (clone("frozen")?, clone("removed")?);
    let urls = Result::<Vec<_>>::from_iter((0..COMMANDS.len()).map(|number| clone(&format!("c{number}"))))?;
    for (number, (command, url)) in COMMANDS.iter().zip(&urls).enumerate() {
        wait_for_pause(&cluster, &format!("c{number}"))?;
        run(&cluster, &format!("{command} --cluster c{number}"))?;
        cluster.wait_for(command, SOON, |_| Ok(cluster.sql_at(url, READ)? == "7"))?;
    }
    assert_eq!(cluster.sql_at(&urls[0], "SHOW work_mem")?, "7MB");

    wait_for_pause(&cluster, "frozen")?;
    signal(
        "-STOP",
        &json(&cluster, "status --cluster frozen")?["instances"][0]["process_pid"].to_string(),
    )?;
    assert_eq!(cluster.sql_at(&frozen, READ)?, "7");
    for command in ["cluster stop removed", "cluster remove removed"] {
        run(&cluster, command)?;
    }
    let added = json(&cluster, "endpoint add direct instance-1")?;
    assert_eq!(cluster.sql_at(added["url"].as_str().context("a URL")?, READ)?, "7");
    run(&cluster, "down")?;
    assert_eq!(cluster.processes(), [0; 0]);
    Ok(())
}

#[test]
#[ignore = "restarts every daemon"]
fn paused_clusters_of_both_engines_are_upgraded() -> Result<()> {
    let cluster = paused_cluster("p-upgrade")?;
    run(&cluster, "cluster create maria --engine mariadb")?;
    run(&cluster, &format!("{} --cluster maria", PAUSE_SOON.join(" ")))?;
    wait_for_pause(&cluster, "maria")?;
    let program = cluster.directory().with_file_name("next-build");
    let copy = "strip -o $1 $0 && echo next >> $1";
    run_tool(
        Command::new("sh")
            .args(["-c", copy])
            .args([&harness::program(), &program]),
    )?;
    let upgrade = Command::new(program)
        .args(["upgrade", "--dir"])
        .arg(cluster.directory())
        .output()?;
    ensure!(upgrade.status.success(), "{upgrade:?}");
    assert_eq!(cluster.sql(READ)?, "7");
    wait_for_pause(&cluster, "maria")?;
    run(&cluster, "password rotate --cluster maria").map(drop)
}

#[test]
#[ignore = "starts three hosts"]
fn a_paused_cluster_survives_the_loss_of_the_writers_host() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        network.sql(CREATE)?;
        let writer = network.writer_host()?;
        writer.borealis(PAUSE_SOON)?;
        for host in &hosts {
            network.wait_for("a healthy pause", || {
                let status = host.status()?;
                Ok(is_paused(&status) && status["health"]["state"] == "healthy")
            })?;
        }
        writer.kill()?;
        network.wait_for("a commit", || {
            Ok(network.sql("UPDATE kept SET n = n RETURNING n")? == "7")
        })
    })
}
