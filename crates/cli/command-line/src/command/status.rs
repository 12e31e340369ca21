//! `borealis status`.

mod table;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Result;
use control_api::status::{GetHealth, GetStatus, Health, HealthState};

use crate::session::Session;

/// The help of `status`.
pub const HELP: &str = "\
On a terminal, or with several hosts, the first line is the cluster's health:
healthy, degraded (commits succeed, but something needs attention),
unavailable (new clients cannot commit) or stopped. Settings that wait for `borealis restart` are listed below the instances.

A daemon's state is starting, available, catching-up (a storage node that was unavailable), paused, stopped, failed (it keeps
crashing), unresponsive (frozen or hung) or waiting-for-quorum (a writer that needs more storage nodes to start).

Writes need four of a protection group's six segments, and volume recovery needs three. `missing` lists the nodes whose segments
are excluded from the quorum. A node without segments is a spare; see `borealis storage --help`.

Examples:
  borealis status
  borealis status --check
  borealis status --json | jq .volume.quorum";

/// Prints the status, or with `is_check` only the health, which then also decides the exit code.
pub fn run(session: &Session, is_check: bool) -> Result<ExitCode> {
    if is_check {
        return session.run_with_code(GetHealth, |health| println!("{health}"), exit_code);
    }
    session.run(GetStatus, |status| {
        // Scripts rely on the first line of a single host's table.
        if std::io::stdout().is_terminal() || !status.hosts.is_empty() {
            println!("{}", status.health);
        }
        print!("{}", table::of(status));
    })
}

/// As for every command, 1 is a failure and 2 is misuse.
fn exit_code(health: &Health) -> ExitCode {
    ExitCode::from(match health.state {
        HealthState::Healthy => 0,
        HealthState::Degraded => 3,
        HealthState::Unavailable => 4,
        HealthState::Stopped => 5,
    })
}
