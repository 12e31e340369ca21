//! What `borealis status` says of a cluster.

use std::time::Instant;

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::{Cluster, SOON, pause};

/// What a status says of a storage node.
pub fn storage_node<'a>(status: &'a Value, name: &str) -> Result<&'a Value> {
    let nodes = status["storage"].as_array().context("storage nodes")?;
    let found = nodes.iter().find(|node| node["name"] == name);
    found.with_context(|| format!("{name} in {status:#}"))
}

impl Cluster {
    /// `borealis status --json`.
    pub fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.borealis(&["status", "--json"])?)?)
    }

    /// What `pick` finds in `status`, as soon as it finds it: a daemon that is busy, or just starting, may be late with its
    /// part of it.
    pub fn status_with<T>(&self, what: &str, pick: impl Fn(&Value) -> Option<T>) -> Result<T> {
        let started = Instant::now();
        loop {
            let status = self.status()?;
            if let Some(found) = pick(&status) {
                return Ok(found);
            }
            if SOON < started.elapsed() {
                bail!(self.in_vain(format!("for {SOON:?} status did not tell {what}: {status:#}")));
            }
            pause(started);
        }
    }

    /// The volume's epoch.
    pub fn epoch(&self) -> Result<u64> {
        self.status_with("the epoch", |status| status["volume"]["epoch"].as_u64())
    }

    /// Waits until all six storage nodes are available. The status that shows it.
    pub fn wait_until_available(&self) -> Result<Value> {
        let whole = |node: &Value| {
            node["state"] == "available"
                && node["pid"].is_u64()
                && node["segments"].is_u64()
                && node["damaged"].is_boolean()
                && node["complete_lsn"].is_string()
        };
        self.status_with("that six storage nodes are available", |status| {
            let nodes = status["storage"].as_array()?;
            (nodes.len() == 6 && nodes.iter().all(whole)).then(|| status.clone())
        })
    }

    /// The instance that is the writer, from `status`, as soon as one is.
    pub fn writer(&self) -> Result<Value> {
        self.status_with("which instance is the writer", |status| {
            let mut instances = status["instances"].as_array()?.iter();
            instances.find(|instance| instance["role"] == "writer").cloned()
        })
    }

    /// The user ID of the writer's server. If this machine cannot isolate it, the test is reported as skipped.
    pub fn server_user(&self) -> Result<Option<u32>> {
        let isolation = &self.writer()?["isolation"];
        if let Some(id) = isolation["user_id"].as_u64() {
            return Ok(Some(id.try_into()?));
        }
        let probe = Command::new("unshare").args(["--user", "true"]).output()?;
        let is_root = std::fs::metadata("/proc/self")?.uid() == 0;
        anyhow::ensure!(
            !(is_root && probe.status.success()),
            "the server is not isolated: {isolation}"
        );
        test_support::skip("it needs root and user namespaces");
        Ok(None)
    }

    /// What `status` says of a storage node now.
    pub fn storage_node(&self, name: &str) -> Result<Value> {
        storage_node(&self.status()?, name).cloned()
    }
}
