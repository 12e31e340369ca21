//! `borealis retention`: shows or changes the retention period.

use std::process::ExitCode;

use anyhow::Result;
use control_api::storage::{GetRetention, Retention, SetRetention, describe_retention};

use crate::session::Session;

/// The help of `retention`.
pub const HELP: &str = "\
`backtrack`, `clone --at` and `wal export` can reach any point in the retention period. It is 1h for a new cluster, and at most
72h. The period belongs to the volume, and survives restarts.

Each segment needs about as much additional disk space as is written during the period. If a disk is nearly full, less is kept.
A longer period fills from now on. With a shorter period, the next compactions delete the older versions permanently.

Examples:
  borealis retention        show the period
  borealis retention 10m
  borealis retention 0      keep only the latest version of each page";

/// Runs the command.
pub fn run(session: &Session, seconds: Option<u64>) -> Result<ExitCode> {
    let print = |retention: &Retention| println!("{}", describe_retention(retention.retention_seconds));
    match seconds {
        Some(seconds) => session.run(SetRetention { seconds }, print),
        None => session.run(GetRetention, print),
    }
}
