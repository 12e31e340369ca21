//! `borealis down`.

use std::process::ExitCode;

use anyhow::Result;
use control_api::hosts::{HostStopped, StopHost};

use crate::session::Session;

pub const HELP: &str = "\
The writer stops first, so that it can send its remaining WAL; then the proxy, the storage nodes and the control process stop.
Without a write quorum this takes up to a minute. No committed data is lost if the machine is powered off instead.";

pub fn run(session: &Session) -> Result<ExitCode> {
    session.run(StopHost, print)
}

pub(super) fn print(stopped: &HostStopped) {
    match stopped.was_running {
        true => println!("everything is stopped; the data is kept"),
        false => println!("the cluster in {} is not running", stopped.directory.display()),
    }
}
