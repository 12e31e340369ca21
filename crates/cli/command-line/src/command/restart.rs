//! `borealis restart` and `borealis reload`, which apply changed settings.

use std::process::ExitCode;

use anyhow::Result;
use control_api::instances::{ReloadSettings, Reloaded, RestartDaemons};

use crate::session::Session;

/// The help of `restart`.
pub const RESTART_HELP: &str = "\
Invalid settings are refused before anything stops. The writer restarts first and keeps its role and its unlogged tables; the
readers follow one at a time. Running transactions get 3 seconds to finish. Clients of the endpoints stay connected unless
their sessions are pinned.

Examples:
  borealis restart            every instance, for example after ALTER SYSTEM SET max_connections
  borealis restart proxy      one daemon, after a change of DIR/config/proxy.json";

/// The help of `reload`.
pub const RELOAD_HELP: &str = "\
Every running instance applies the settings that can change without a restart, and the others are listed. Nothing is applied
if a setting is invalid. The files in DIR/config need `borealis restart NAME` instead.";

/// Restarts one daemon, or all instances.
pub fn restart(session: &Session, name: Option<String>) -> Result<ExitCode> {
    session.run(RestartDaemons { name }, |outcome| print_skipped(&outcome.skipped))
}

/// Makes all instances apply their settings files.
pub fn reload(session: &Session) -> Result<ExitCode> {
    session.run(ReloadSettings, print_reloaded)
}

pub(super) fn print_reloaded(outcome: &Reloaded) {
    if outcome.reloaded.is_empty() {
        println!("the settings take effect at the next start");
        return;
    }
    println!("the settings are reloaded on {}", outcome.reloaded.join(", "));
    print_skipped(&outcome.skipped);
    for (name, settings) in &outcome.pending_restart {
        println!("pending restart of {name}: {}", settings.join(", "));
    }
    if !outcome.pending_restart.is_empty() {
        println!("hint:  `borealis restart` applies them");
    }
}

fn print_skipped(names: &[String]) {
    for name in names {
        println!("{name} is not available, and was skipped");
    }
}
