//! `borealis doctor` names remedies that work, and its bundle has no secrets.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, run_tool};

use crate::control::json;

#[test]
fn findings_follow_the_cluster_and_the_bundle_has_no_secret() -> Result<()> {
    let cluster = Cluster::up("doctor", &["log_statement=all"])?;
    let doctor = |arguments: &[&str]| -> Result<(Option<i32>, String)> {
        let output = cluster.borealis_output(&[&["doctor"], arguments].concat())?;
        Ok((output.status.code(), String::from_utf8(output.stdout)?))
    };
    let (_, text) = doctor(&[])?;
    for expected in [
        "the backup is on the cluster's disk",
        "no alarm has a destination",
        "does not survive",
        "ok       certificates",
    ] {
        ensure!(text.contains(expected), "{text}");
    }

    cluster.borealis(&[
        "alarm",
        "notify",
        &format!("http://127.0.0.1:{}/confidential", cluster.port()),
    ])?;
    cluster.borealis(&["stop", "storage-1"])?;
    ensure!(cluster.sql("SELECT 'confidential',\nconfidential.n").is_err());
    let renewal = "req -x509 -key server.key -out server.crt -subj /CN=localhost -days 5";
    run_tool(
        Command::new("openssl")
            .args(renewal.split(' '))
            .current_dir(cluster.directory().join("tls")),
    )?;
    cluster.log_with("instance-1", "confidential")?;
    let path = cluster.directory().with_file_name("bundle.json");
    let (code, text) = doctor(&["--bundle", &path.to_string_lossy()])?;
    assert_eq!(code, Some(4), "{text}");
    for expected in ["storage-1 is stopped", "ok       alarms", "expires within 30 days"] {
        ensure!(text.contains(expected), "{text}");
    }
    let bundle = std::fs::read_to_string(&path)?;
    ensure!(bundle.contains("volume.opened epoch=") && bundle.contains("durable_lsn"));
    ensure!(!bundle.contains("confidential") && !bundle.contains(cluster.password()));

    cluster.borealis(&["down"])?;
    ensure!(doctor(&[])?.1.contains("`borealis up` starts it"));
    Ok(())
}

#[test]
fn the_writer_check_of_a_single_host_follows_the_write_quorum() -> Result<()> {
    let cluster = Cluster::up_without_reader("checks", &[])?;
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    cluster.configure("proxy", |proxy| proxy["health_port"] = port.into())?;
    cluster.borealis(&["restart", "proxy"])?;
    let wait_for = |code: &str| {
        cluster.wait_for(code, SOON, |_| {
            let (mut stream, mut answer) = (TcpStream::connect(("127.0.0.1", port))?, String::new());
            stream.write_all(b"GET /writer HTTP/1.0\r\n\r\n")?;
            stream.read_to_string(&mut answer)?;
            Ok(answer.contains(code))
        })
    };
    wait_for(" 200 ")?;
    cluster.lose_quorum()?;
    wait_for(" 503 ")?;
    cluster.regain_quorum()?;
    wait_for(" 200 ").map(drop)
}

#[test]
fn the_commands_in_the_hints_make_a_cluster_healthy() -> Result<()> {
    let mut cluster = Cluster::prepare("hints", &[])?;
    cluster.take_more_ports();
    cluster.start()?;
    cluster.borealis(&["clone", "copy"])?;
    for (name, faults) in [
        ("main", "stop reader-1; pause storage-1; az fail b"),
        ("main", "stop control; stop storage-6"),
        ("copy", "stop proxy --cluster copy; stop writer --cluster copy"),
        ("copy", "cluster stop copy"),
        ("main", "down"),
    ] {
        let run = |line: &str| cluster.borealis(&Vec::from_iter(line.split(' '))).map(drop);
        faults.split("; ").try_for_each(run)?;
        let health = json(&cluster, &["status", "--cluster", name])?["health"].clone();
        for hint in health["hints"].as_array().with_context(|| health.to_string())? {
            let command = hint
                .as_str()
                .and_then(|hint| hint.split('`').nth(1)?.strip_prefix("borealis "));
            run(command.with_context(|| hint.to_string())?)?;
        }
        cluster.wait_for(&format!("health after {faults}"), SOON, |cluster| {
            cluster
                .borealis(&["status", "--check", "--cluster", name])
                .map(|_| true)
        })?;
    }
    Ok(())
}
