//! The control plane: desired state, jobs, idempotency keys and events.

mod clusters;
mod jobs;
mod requests;
mod sequences;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use serde_json::Value;

/// The result of a command that succeeds.
pub fn json(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    let text = cluster.borealis(&[arguments, &["--json"]].concat())?;
    serde_json::from_str(&text).with_context(|| format!("{arguments:?} printed {text}"))
}

pub fn list(cluster: &Cluster, arguments: &[&str]) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(json(cluster, arguments)?)?)
}

/// The error code of a command that fails.
pub fn code(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let output = cluster.borealis_output(&[arguments, &["--json"]].concat())?;
    ensure!(!output.status.success(), "{arguments:?} has succeeded");
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    let error: Value = serde_json::from_str(&text[text.find('{').with_context(|| text.clone())?..])?;
    Ok(error["error"]["code"].as_str().context(text)?.to_owned())
}

pub fn names(cluster: &Cluster) -> Result<Vec<String>> {
    let listed = list(cluster, &["cluster", "list"])?;
    Ok(listed
        .iter()
        .filter_map(|one| one["name"].as_str())
        .map(str::to_owned)
        .collect())
}

pub fn sql(cluster: &Cluster, name: &str, statements: &str) -> Result<String> {
    let url = cluster.borealis(&["connection-string", "--cluster", name])?;
    cluster.sql_at(url.trim(), statements)
}

/// Runs statements with `borealis sql`, which works with both engines and with the current password.
pub fn client(cluster: &Cluster, name: &str, is_mariadb: bool, statements: &str) -> Result<String> {
    let mut command = cluster.borealis_command(&["sql", "--cluster", name]);
    let output = command
        .args(["--", if is_mariadb { "-Ne" } else { "-qAtc" }, statements])
        .output()?;
    ensure!(
        output.status.success(),
        "{statements}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

pub fn pid_of(cluster: &Cluster, daemon: &str) -> Result<String> {
    let text = std::fs::read_to_string(cluster.directory().join(format!("run/{daemon}.pid")))?;
    Ok(text.split(' ').next().context("a pid")?.to_owned())
}
