//! What the command line needs of the rest of the program.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use control_api::Service;

/// Provides the control plane and the daemons, which this crate does not depend on.
pub trait Backend {
    /// The control plane of a data directory, which need not exist yet.
    fn service(&self, directory: &Path) -> Box<dyn Service>;

    /// Runs the agent of a data directory to its end.
    fn run_agent(&self, directory: &Path) -> Result<ExitCode>;

    /// Runs one daemon of a cluster to its end. Without a name, the cluster is `main`.
    fn run_daemon(&self, directory: &Path, cluster: Option<&str>, kind: &str, name: &str) -> Result<ExitCode>;
}
