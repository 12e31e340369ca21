//! `borealis backtrack`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use control_api::clusters::{Backtrack, BacktrackWindow, DescribeBacktrackWindow};
use control_api::storage::describe_retention;
use control_api::time::RecoveryTarget;
use control_api::time::shown;

use super::recovery_target;
use crate::session::Session;

const HELP: &str = "\
Everything in the cluster returns to its state at that time: all databases, roles and passwords. Unlogged tables are empty.
Nothing is copied. Idle clients stay connected, and the others are disconnected. The abandoned timeline is kept for the
retention period. A time means what users saw then, even if a backtrack has undone it since. To inspect a state first: `borealis
clone NAME --at TIME`. Subscriptions are disabled, and MariaDB resets its binlog and stops replicating. The writer does not have
to be running.

Examples:
  borealis backtrack --to 14:03:07
  borealis backtrack --to 10m               ten minutes ago
  borealis backtrack --to '2026-12-16 09:00+01'
  borealis backtrack --undo                 to where the last backtrack began
  borealis backtrack --list";

/// Arguments of `borealis backtrack`.
#[derive(Args)]
#[group(required = true, multiple = false)]
#[command(after_help = HELP)]
pub struct BacktrackArguments {
    /// A time, an age, or an LSN.
    #[arg(long, value_name = "TIME|LSN", value_parser = recovery_target::parse, allow_hyphen_values = true)]
    to: Option<RecoveryTarget>,
    /// Return to the end of the timeline that the last backtrack abandoned.
    #[arg(long)]
    undo: bool,
    /// Show how far back the cluster can go, and its abandoned timelines.
    #[arg(long)]
    list: bool,
}

pub fn run(session: &Session, arguments: BacktrackArguments) -> Result<ExitCode> {
    if arguments.list {
        return session.run(DescribeBacktrackWindow, print_window);
    }
    let (began, to) = (Instant::now(), arguments.to);
    session.run(Backtrack { to }, |done| {
        let (name, at, took) = (&done.cluster, shown(done.time.0), began.elapsed().as_secs_f64());
        if done.is_pending {
            println!("the backtrack is recorded, and takes effect when the writer starts: `borealis start writer`");
        } else if arguments.undo {
            println!("{name} is as before the last backtrack, after {took:.1} s");
        } else {
            println!("{name} is back at {at} after {took:.1} s; `borealis backtrack --undo` goes forward again");
        }
        done.notices.iter().for_each(|notice| println!("{notice}"));
    })
}

fn print_window(window: &BacktrackWindow) {
    println!("{}", describe_retention(window.retention_seconds));
    if let Some(range) = &window.range {
        // The first whole second.
        let since = shown(range.since.0 + Duration::from_secs(1));
        println!(
            "recovery targets: any time since {since}; any LSN from {} to {}",
            range.first_lsn, range.last_lsn
        );
    }
    for timeline in &window.abandoned {
        let (at, until) = (shown(timeline.abandoned_at.0), shown(timeline.kept_until.0));
        println!(
            "backtrack at {at} from {} to {}; the abandoned timeline is kept until {until}",
            timeline.end_lsn, timeline.target_lsn
        );
    }
}
