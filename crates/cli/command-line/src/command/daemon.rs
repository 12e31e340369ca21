//! Fault injection: `borealis kill`, `stop`, `start`, `pause` and `az`.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::instances::{FailZone, KillDaemon, PauseDaemon, RestoreZone, StartDaemon, StopDaemon, ZoneChanged};
use control_api::storage::ZONES;

use crate::session::Session;

/// The help of `kill`.
pub const KILL_HELP: &str = "\
This simulates a crash. The process is restarted automatically, and no committed transaction is lost.

Examples:
  borealis kill writer        kill the writer's database server
  borealis kill instance-1    kill the instance process, which ships the log; its server ends with it
  borealis kill storage-3     kill a storage node, which then catches up from its peers";

/// The help of `stop`.
pub const STOP_HELP: &str = "\
The daemon stays stopped, even across `borealis down` and `borealis up`, until you run `borealis start NAME`.";

/// The help of `start`.
pub const START_HELP: &str = "\
Examples:
  borealis start storage-2    after `borealis stop storage-2` or `borealis pause storage-2`
  borealis start writer       after `borealis stop writer`";

/// The help of `pause`.
pub const PAUSE_HELP: &str = "\
A paused daemon answers no requests, and failure detection ignores it. To see fencing at work, pause the writer and run
`borealis failover`: the old writer acknowledges no commit after `borealis start` has resumed it.";

/// The help of `az`.
pub const ZONE_HELP: &str = "\
Initially zone a has storage-1 and storage-2, zone b has storage-3 and storage-4, and zone c has storage-5 and storage-6.
`borealis storage list` shows the zones of all nodes. The cluster tolerates the loss of one zone. Without two zones, commits and
new connections wait until one is restored.

Examples:
  borealis az fail b
  borealis az restore b";

/// The daemon that a command acts on.
#[derive(Args)]
pub struct DaemonArguments {
    /// writer, control, proxy, or a name such as storage-1, instance-1 or reader-1.
    name: String,
}

/// The subcommands of `borealis az`.
#[derive(Subcommand)]
pub enum ZoneCommand {
    /// Kill the storage nodes of a zone, and keep them stopped.
    Fail {
        /// The zone.
        #[arg(value_parser = ZONES)]
        zone: String,
    },
    /// Start the storage nodes of a zone.
    Restore {
        /// The zone.
        #[arg(value_parser = ZONES)]
        zone: String,
    },
}

/// Runs `borealis kill`.
pub fn kill(session: &Session, DaemonArguments { name }: DaemonArguments) -> Result<ExitCode> {
    session.run(KillDaemon { name }, |killed| match &killed.server {
        Some(server) => println!("killed the {server} of {} (pid {})", killed.name, killed.pid),
        None => println!("killed {} (pid {})", killed.name, killed.pid),
    })
}

/// Runs `borealis stop`.
pub fn stop(session: &Session, DaemonArguments { name }: DaemonArguments) -> Result<ExitCode> {
    session.run(StopDaemon { name }, |stopped| println!("{} is stopped", stopped.name))
}

/// Runs `borealis start`.
pub fn start(session: &Session, DaemonArguments { name }: DaemonArguments) -> Result<ExitCode> {
    session.run(StartDaemon { name }, |started| match started.was_running {
        true => println!("{} is running", started.name),
        false => println!("{} is being started", started.name),
    })
}

/// Runs `borealis pause`.
pub fn pause(session: &Session, DaemonArguments { name }: DaemonArguments) -> Result<ExitCode> {
    session.run(PauseDaemon { name }, |paused| {
        println!("{0} is paused until `borealis start {0}`", paused.name);
    })
}

/// Runs `borealis az`.
pub fn zone(session: &Session, command: ZoneCommand) -> Result<ExitCode> {
    let print =
        |changed: &ZoneChanged, state| println!("zone {} is {state}: {}", changed.zone, changed.nodes.join(" and "));
    match command {
        ZoneCommand::Fail { zone } => session.run(FailZone { zone }, |changed| print(changed, "failed")),
        ZoneCommand::Restore { zone } => session.run(RestoreZone { zone }, |changed| print(changed, "restored")),
    }
}
