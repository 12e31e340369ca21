//! What the roles of a cluster have logged.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{Cluster, SOON};

/// If this command removes a cluster, copies that cluster's logs to beside `directory`, where the teardown checks them.
pub(crate) fn keep_if_removed(directory: &Path, arguments: &[&str]) {
    let ["cluster", "remove", name, ..] = arguments else {
        return;
    };
    // The folders have numbers. A directory without additional clusters has none, and the command then fails.
    let folders = fs::read_dir(directory.join("clusters")).into_iter().flatten().flatten();
    let has_name = |folder: &PathBuf| {
        let record = fs::read(folder.join("cluster.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&record).is_ok_and(|record| record["further"]["name"] == *name)
    };
    if let Some(folder) = folders.map(|folder| folder.path()).find(has_name) {
        let kept = directory.with_file_name(format!("removed-{:x}", crate::random()));
        crash_check::copy_logs(&folder.join("log"), &kept).expect("the logs of a test can be copied");
    }
}

impl Cluster {
    /// The log of a role, as far as it is in the current file. A test that expects a line uses [`Cluster::log_with`].
    pub fn log(&self, name: &str) -> Result<String> {
        let path = self.directory.join("log").join(format!("{name}.log"));
        fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    }

    /// The log of a role, once it has `said`. A client may hear of an event before the log does: the instance process
    /// passes the engine's lines on in a thread of its own.
    pub fn log_with(&self, name: &str, said: &str) -> Result<String> {
        self.wait_for(&format!("{said:?} in the log of {name}"), SOON, |cluster| {
            Ok(cluster.log(name)?.contains(said))
        })?;
        self.log(name)
    }
}
