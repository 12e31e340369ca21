//! `borealis up --foreground`.

use std::process::ExitCode;
use std::sync::atomic::Ordering;

use anyhow::Result;

use super::{POLL, signals, start_agent, systemd, wait_until_ready};
use crate::command::down;
use cluster_config::layout::Layout;

/// Starts everything and stays until SIGTERM or SIGINT, at whatever moment it comes, stops everything again, or until a command
/// else's `down` did. An agent that dies is started again.
pub(super) fn run(layout: &Layout, port: u16, retention: Option<u64>) -> Result<ExitCode> {
    let interrupted = signals::interrupted()?;
    let interrupted = || interrupted.load(Ordering::Relaxed);
    let mut agent = start_agent(layout)?;
    match wait_until_ready(layout, interrupted) {
        Ok(true) => {
            if let Some(seconds) = retention {
                crate::command::retention::set(layout, seconds)?;
            }
            match systemd::keeps_output() {
                // Others than the owner may read it.
                true => {
                    let url = layout.url_with(None, port)?;
                    println!("cluster endpoint: {url} (`borealis sql` knows the password)");
                }
                false => println!("cluster endpoint: {}", layout.url(port)?),
            }
            systemd::tell_ready();
        }
        Ok(false) => {}
        Err(error) => {
            // A user who started this in the foreground expects nothing behind it.
            down::run(layout)?;
            return Err(error);
        }
    }
    while !interrupted() {
        std::thread::sleep(POLL);
        match agent.try_wait()? {
            None => {}
            Some(status) if status.success() => return Ok(ExitCode::SUCCESS),
            Some(status) => {
                eprintln!("the agent ended ({status}) and is started again");
                agent = start_agent(layout)?;
            }
        }
    }
    let done = down::run(layout);
    agent.wait()?;
    done
}
