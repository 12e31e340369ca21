//! `borealis ca`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::membership::RotateAuthority;

use crate::session::Session;

pub const HELP: &str = "\
Hosts authenticate each other with certificates, which are renewed automatically. Rotate their authority after you have
removed a host. No connection is interrupted, and the certificates in DIR/tls do not change. Earlier join tokens stop working.

Examples:
  borealis ca rotate";

/// Subcommands of `borealis ca`.
#[derive(Subcommand)]
pub enum CaCommand {
    /// Replace the certificate authority and the certificates of all hosts, or wait for a rotation in progress.
    Rotate,
}

pub fn run(session: &Session, command: CaCommand) -> Result<ExitCode> {
    match command {
        CaCommand::Rotate => session.run(RotateAuthority, |rotated| {
            println!("the certificate authority is replaced on {}", rotated.hosts.join(", "));
            println!("fingerprint: {}", rotated.fingerprint);
        }),
    }
}
