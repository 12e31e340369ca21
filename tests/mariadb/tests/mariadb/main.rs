//! Whole clusters of MariaDB: real processes, the stock server, real kill -9.

mod audit;
mod commands;
mod conflicts;
mod early_release;
mod encryption;
mod faults;
mod functions;
mod isolation;
mod moving_in;
mod operations;
mod pages;
mod password_rotation;
mod readers;
mod referenced_files;
mod replication;
mod same_rows;
mod sessions;
mod starts;
mod time;
mod upgrades;
mod writers;

use anyhow::Result;
use harness::Cluster;

/// The error of what has to fail.
fn error_of<T: std::fmt::Debug>(result: Result<T>) -> String {
    format!("{:#}", result.expect_err("it is refused"))
}

/// `borealis sql -- -Ne …`, as people type it.
fn typed(cluster: &Cluster, name: &str, statements: &str) -> Result<String> {
    let mut command = std::process::Command::new(harness::program());
    command
        .args(["sql", "--cluster", name, "--dir"])
        .arg(cluster.directory());
    let output = command.args(["--", "-Ne", statements]).output()?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}
