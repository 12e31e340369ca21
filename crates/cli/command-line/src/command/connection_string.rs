//! `borealis connection-string`: the one command whose text has the password.

use std::process::ExitCode;

use anyhow::Result;
use control_api::hosts::GetConnectionString;

use crate::output;
use crate::session::Session;

pub const HELP: &str = "\
Other commands mask the password, except with --json. This one also works while the cluster is stopped.

Examples:
  psql \"$(borealis connection-string)\"
  borealis connection-string reader
  borealis connection-string --json | jq -r .password";

/// Prints the URL of an endpoint.
pub fn run(session: &Session, endpoint: String) -> Result<ExitCode> {
    session.run(GetConnectionString { endpoint }, |connection| {
        output::show(format!("{}\n", connection.url).as_bytes());
    })
}
