//! `borealis upgrade`.

use std::process::ExitCode;

use anyhow::Result;
use control_api::hosts::Upgrade;

use crate::owner::continue_as_owner;
use crate::session::Session;

pub const HELP: &str = "\
First install the new version of Borealis, or a minor release of the engine, on every host. Then run this command on one host,
with the new program. It restarts outdated daemons one at a time: the control plane, the storage nodes, the readers, the writer
(by a planned failover if there is a reader) and the proxies. Clients stay connected unless their sessions are pinned.

The first failure stops the upgrade and restores the previous version of Borealis. If the command is interrupted, run it again.

Examples:
  borealis upgrade --dry-run      check every host, and list the steps
  borealis upgrade";

pub fn run(session: &Session) -> Result<ExitCode> {
    continue_as_owner(&session.directory)?;
    session.run(Upgrade, |upgraded| match upgraded.steps.is_empty() {
        true => println!("every daemon is up to date"),
        false => println!(
            "the upgrade is complete: every daemon runs Borealis {}",
            upgraded.version
        ),
    })
}
