//! Running a directory in the foreground, for systemd and containers.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::layout::Cluster;
use control_api::hosts::HostStopped;

use super::launch::{self};
use super::{master_key, signals, systemd};
use crate::context::Context;
use crate::hosts::processes;
use crate::hosts::stop::{hand_over_writers, stop_all};

/// How long the agent may be missing while an upgrade replaces it.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// How soon a signal or the exit of the agent is noticed.
const POLL: Duration = Duration::from_millis(200);

/// Starts everything, and restarts the agent if it dies. Returns when SIGTERM or SIGINT, at any point, or another caller has stopped
/// everything again.
pub(super) fn run(context: &Context<'_>, retention_seconds: Option<u64>) -> Result<HostStopped> {
    let home = context.home;
    let interrupted = signals::interrupted()?;
    let is_interrupted = || interrupted.load(Ordering::Relaxed);
    let mut agent = launch::start_agent(home)?;
    // Giving up would stop the other clusters too.
    let started = master_key::wait(context, Duration::MAX, is_interrupted)
        .and_then(|()| launch::wait_until_ready(context, is_interrupted));
    let started = started.and_then(|is_ready| match is_ready {
        true => announce(context, retention_seconds),
        false => Ok(()),
    });
    if let Err(error) = started {
        // A failed start in the foreground leaves no daemon behind.
        stop_all(home)?;
        return Err(error);
    }
    // After an upgrade, the agent is no longer a child of this process. It removes its pid file when it has stopped everything.
    let mut successor_seen_at: Option<Instant> = None;
    while !is_interrupted() {
        std::thread::sleep(POLL);
        match agent.try_wait()? {
            None => {}
            Some(_) if processes::find(home, "agent").is_some() => successor_seen_at = Some(Instant::now()),
            Some(_) if successor_seen_at.is_some_and(|seen| seen.elapsed() < REPLACEMENT_TIMEOUT) => {}
            Some(_) if successor_seen_at.is_some() && home.pid_file("agent").exists() => {
                context.warn("the agent exited and is restarted");
                (agent, successor_seen_at) = (launch::start_agent(home)?, None);
            }
            Some(status) if status.success() => {
                return Ok(HostStopped {
                    directory: home.directory().to_owned(),
                    was_running: true,
                });
            }
            Some(status) => {
                context.warn(format!("the agent exited ({status}) and is restarted"));
                agent = launch::start_agent(home)?;
            }
        }
    }
    hand_over_writers(context);
    let stopped = stop_all(home);
    agent.wait()?;
    stopped
}

/// Completes a start whose cluster answers, and reports it to the user and to systemd.
fn announce(context: &Context<'_>, retention_seconds: Option<u64>) -> Result<()> {
    let (home, cluster) = (context.home, Cluster::load(context.home)?);
    crate::clusters::first_restore::complete(context)?;
    crate::backups::automatic::start_requested(context)?;
    launch::apply_retention(context, retention_seconds)?;
    if cluster.exists() {
        context.step(format!("cluster endpoint: {}", home.url(cluster.port)?));
    }
    systemd::notify_ready(context);
    Ok(())
}
