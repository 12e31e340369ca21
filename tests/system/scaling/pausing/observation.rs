//! Observes pauses on the instances' status sockets, which is quick enough to catch a server while it stops.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::SOON;
use serde_json::Value;

/// The name of the writer of the cluster in this directory.
pub fn writer(directory: &Path) -> Result<String> {
    let cluster: Value = serde_json::from_slice(&std::fs::read(directory.join("cluster.json"))?)?;
    let mut instances = cluster["instances"].as_array().into_iter().flatten();
    let writer = instances.rfind(|one| one["reader"] != true && one["retired"] != true);
    Ok(writer
        .and_then(|one| one["name"].as_str())
        .context("a writer")?
        .to_owned())
}

pub fn status(directory: &Path, instance: &str) -> Result<Value> {
    let stream = UnixStream::connect(directory.join(format!("run/{instance}.status")))?;
    Ok(serde_json::from_str(&std::io::read_to_string(stream)?)?)
}

/// Waits until the writer's status meets a condition, and returns it.
pub fn writer_when(directory: &Path, what: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
    let began = Instant::now();
    loop {
        match status(directory, &writer(directory)?) {
            Ok(status) if condition(&status) => return Ok(status),
            last => ensure!(began.elapsed() < SOON, "waited in vain for {what}: {last:?}"),
        }
        std::thread::sleep(Duration::from_millis(25));
    }
}

pub fn is_paused(status: &Value) -> bool {
    status["is_paused"] == true && status["state"] == "stopped" && status["postmaster_pid"].is_null()
}

pub fn paused(directory: &Path) -> Result<Value> {
    writer_when(directory, "a pause", is_paused)
}

/// Waits until the writer reports all these reasons at once.
pub fn kept_awake_by(directory: &Path, reasons: &[&str]) -> Result<()> {
    let has_all = |status: &Value| {
        let reported = status["kept_awake_by"].as_array();
        reported.is_some_and(|reported| reasons.iter().all(|reason| reported.contains(&Value::from(*reason))))
    };
    writer_when(directory, &reasons.join(", "), has_all).map(drop)
}

/// MariaDB's client for an endpoint on this host.
pub fn mariadb(url: &str) -> Result<Command> {
    let (account, address) = url.split_once("@127.0.0.1:").context("a local URL")?;
    let mut client = Command::new("mariadb");
    client.args("--no-defaults -BN --skip-reconnect --skip-ssl -uadmin -h127.0.0.1 -P".split(' '));
    client.args(address.split('/').next());
    client.env("MYSQL_PWD", account.rsplit_once(':').context("a password")?.1);
    Ok(client)
}

pub fn mariadb_sql(url: &str, statements: &str) -> Result<String> {
    let output = mariadb(url)?.args(["-e", statements]).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The files and folders below a folder. One that is being removed counts as empty.
pub fn entries_count(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let count = |entry: std::fs::DirEntry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => 1 + entries_count(&entry.path()),
        _ => 1,
    };
    entries.map(count).sum()
}
