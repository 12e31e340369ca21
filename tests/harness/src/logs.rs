//! What the roles of a cluster have logged.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::{Cluster, SOON};

/// If this command removes a cluster, copies that cluster's logs to beside `directory`, where the teardown checks them.
pub(crate) fn keep_if_removed(directory: &Path, arguments: &[&str]) {
    if let ["cluster", "remove", name, ..] = arguments {
        let kept = directory.with_file_name(format!("removed-{:x}", crate::random()));
        crash_check::copy_logs(&directory.join("clusters").join(name).join("log"), &kept)
            .expect("the logs of a test can be copied");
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
