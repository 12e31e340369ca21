//! The options of `borealis up --restore`.

use anyhow::Result;
use clap::Args;
use control_api::clusters::RestoreSource;
use control_api::fail;

use crate::command::restore::StateArguments;

/// What `up` takes for a restore.
#[derive(Args)]
#[command(next_help_heading = "From a backup")]
pub(super) struct RestoringArguments {
    /// Create the cluster from the backup at this URL, or from a link on standard input (-).
    #[arg(long, value_name = "URL")]
    restore: Option<String>,
    /// Let its subscriptions, replication and scheduled jobs run, because the original is gone.
    #[arg(long, requires = "restore")]
    pub(super) with_jobs: bool,
    #[command(flatten)]
    state: StateArguments,
}

impl RestoringArguments {
    /// What is to be restored, if anything. A link is read from standard input here.
    pub(super) fn source(&self) -> Result<Option<RestoreSource>> {
        match (&self.restore, self.state.any_given()) {
            (Some(from), _) => self.state.source(Some(from)).map(Some),
            (None, Some(option)) => {
                fail!(InvalidArgument, "{option} is only for a restore"; "name the backup with --restore URL")
            }
            (None, None) => Ok(None),
        }
    }
}
