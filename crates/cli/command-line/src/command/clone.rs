//! `borealis clone`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::clusters::CloneCluster;
use control_api::time::RecoveryTarget;

use super::cluster::{CopyArguments, print_created};
use super::recovery_target;
use crate::session::Session;

const HELP: &str = "\
A clone has everything that was committed in the original, and its settings; unlogged tables are empty. Nothing is copied: both
clusters share their files on the storage nodes, and only their changes take more disk. The clone has its own endpoint and its own
superuser password. `--cluster NAME` selects it for any command.

Examples:
  borealis clone staging
  borealis clone before --at 10m            as it was ten minutes ago
  borealis clone test --from staging
  borealis psql --cluster staging";

/// Arguments of `borealis clone`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct CloneArguments {
    #[command(flatten)]
    copy: CopyArguments,
    /// The original [default: main]
    #[arg(long, value_name = "CLUSTER")]
    from: Option<String>,
    /// A time, an age or an LSN within the original's retention period [default: now]
    #[arg(long, value_name = "TIME|LSN", value_parser = recovery_target::parse, allow_hyphen_values = true)]
    at: Option<RecoveryTarget>,
}

pub fn run(session: &Session, arguments: CloneArguments) -> Result<ExitCode> {
    let request = CloneCluster {
        options: arguments.copy.new.options(),
        from: arguments.from,
        at: arguments.at,
        with_jobs: arguments.copy.with_jobs,
    };
    session.run(request, print_created)
}
