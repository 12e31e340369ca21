//! `borealis events` and `borealis jobs`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::clusters::{Job, JobState, ListEvents, ListJobs};
use control_api::time::{RecoveryTarget, shown};
use control_api::{fail, word};
use units::ByteCount;

use super::recovery_target;
use crate::session::Session;

const HELP: &str = "\
The event log has every change that was requested, the course of every job, and failovers. Events are kept for 14 days.

Examples:
  borealis events --since 2h
  borealis events --cluster staging --json";

pub const JOBS_HELP: &str = "\
Creating, cloning, restoring, backtracking and removing a cluster are jobs. If the command that began one is interrupted, the
agent completes the job or rolls it back. Jobs that have ended are listed for 24 hours.

Examples:
  borealis jobs
  borealis jobs --cluster staging --json";

/// Arguments of `borealis events`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct EventsArguments {
    /// Show only the events since this time or age.
    #[arg(long, value_name = "TIME", value_parser = recovery_target::parse, allow_hyphen_values = true)]
    since: Option<RecoveryTarget>,
}

pub fn run(session: &Session, arguments: EventsArguments) -> Result<ExitCode> {
    let since = match arguments.since {
        Some(RecoveryTarget::Time(since)) => Some(since),
        Some(RecoveryTarget::Lsn(_)) => fail!(InvalidArgument, "--since takes a time or an age, not an LSN"),
        None => None,
    };
    session.run(ListEvents { since }, |events| {
        for event in events {
            println!("{}  {:<12} {}", shown(event.time.0), event.cluster, event.message);
        }
    })
}

pub fn jobs(session: &Session) -> Result<ExitCode> {
    session.run(ListJobs, |jobs| {
        println!(
            "{:<22}  {:<25}  {:<12} {:<9} state",
            "job", "started", "cluster", "kind"
        );
        for job in jobs {
            let (started, kind) = (shown(job.started_at.0), word(&job.kind));
            println!("{}  {started}  {:<12} {kind:<9} {}", job.id, job.cluster, state(job));
        }
    })
}

fn state(job: &Job) -> String {
    let (state, step) = (word(&job.state), word(&job.step));
    match (&job.error, job.progress) {
        (Some(error), _) => format!("{state}: {}", error.message),
        _ if job.state != JobState::Running => state,
        (None, Some(done)) => format!(
            "{state}: {step}, {} of {}",
            ByteCount(done.done_bytes),
            ByteCount(done.total_bytes)
        ),
        (None, None) => format!("{state}: {step}"),
    }
}
