//! The writers of a cluster that has several.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::Value;

use crate::session::Address;

/// One run of a writer's server.
pub struct Writer {
    /// Its instance.
    pub name: String,
    /// Its own endpoint.
    pub address: Address,
    /// The process ID of `mariadbd`.
    pub pid: i32,
}

impl Writer {
    /// Kills the server, and returns when it is gone.
    pub fn kill(&self, cluster: &Cluster) -> Result<()> {
        harness::signal("-KILL", &self.pid.to_string())?;
        let is_replaced = |status: &Value| {
            status["instances"]
                .as_array()?
                .iter()
                .all(|one| one["pid"] != self.pid)
                .then_some(())
        };
        cluster.status_with("the end of a server", is_replaced)
    }
}

/// Waits until exactly `count` writers are available.
pub fn available(cluster: &Cluster, count: usize) -> Result<Vec<Writer>> {
    cluster.status_with(&format!("{count} writers"), |status| {
        let writer = |one: &Value| {
            let name = one["name"]
                .as_str()
                .filter(|_| one["state"] == "available" && one["role"] == "writer")?;
            let endpoints = &status["endpoints"];
            let address = Address::of(endpoints["custom"][name].as_str().or(endpoints["cluster"].as_str())?).ok()?;
            Some(Writer {
                name: name.to_owned(),
                address,
                pid: one["pid"].as_i64()?.try_into().ok()?,
            })
        };
        Some(Vec::from_iter(
            status["instances"].as_array()?.iter().filter_map(writer),
        ))
        .filter(|found| found.len() == count)
    })
}

/// Insists that all writers have the same tables in a database, with the same checksums.
pub fn require_equal(writers: &[Writer], database: &str) -> Result<()> {
    let checksums = writers
        .iter()
        .map(|writer| crate::checked(&writer.address, database))
        .collect::<Result<Vec<_>>>()?;
    ensure!(
        checksums.iter().all(|one| *one == checksums[0]),
        "the writers differ: {checksums:?}"
    );
    Ok(())
}
