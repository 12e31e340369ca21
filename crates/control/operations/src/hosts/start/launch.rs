//! Starting the agent, and waiting until the first cluster answers.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use compute::status::InstanceState;
use control_api::membership::TOKEN_VARIABLE;
use control_api::storage::describe_retention;
use control_api::{Error, ErrorCode, require};
use daemon_clients::daemon::{self, Listed};
use daemon_clients::probe;
use daemon_clients::wait::Wait;
use supervision::Process;

use super::{installation, master_key, member, systemd};
use crate::context::Context;
use crate::hosts::processes;
use crate::instances::waiting::is_endpoint_ready;
use crate::stores::SECRET_VARIABLES;

/// How long the agent may take to listen.
const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a start may continue without reporting a new activity.
const ACTIVITY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a daemon may keep failing. A process that is just exiting may still hold its port.
const FAILING_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a start waits for the writer while a reader already serves without one.
const READ_ONLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The writer's attempts that a start waits for. The writer itself continues to try.
const ATTEMPTS_MAX: u32 = 5;
/// The lines of a log that an error quotes.
const LOG_LINES: usize = 8;

/// Starts the agent and waits until it listens.
pub(crate) fn start_agent(home: &Layout) -> Result<Child> {
    let error_file = home.error_file("agent");
    let errors = File::create(&error_file).with_context(|| format!("create {}", error_file.display()))?;
    let mut command = Command::new(installation::program(home));
    for name in SECRET_VARIABLES {
        command.env_remove(name);
    }
    let mut child = command
        .args(["agent", "--dir"])
        .arg(home.directory())
        .current_dir(home.directory())
        .env_remove(systemd::SOCKET)
        .env_remove(TOKEN_VARIABLE)
        .env_remove(key_service::VAULT_TOKEN_VARIABLE)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(errors)
        .process_group(0)
        .spawn()
        .context("start the agent")?;
    let wait = Wait::up_to(AGENT_TIMEOUT);
    while UnixStream::connect(home.agent_socket()).is_err() {
        if let Some(status) = child.try_wait()? {
            let errors = std::fs::read_to_string(&error_file).unwrap_or_else(|error| error.to_string());
            let text = format!("the agent exited at once ({status}): {}", errors.trim_end());
            return Err(Error::from_text(ErrorCode::Unavailable, &text).into());
        }
        require!(wait.pause(), Timeout, "the agent does not listen"; "`borealis logs agent` shows why");
    }
    pass_credentials(home);
    Ok(child)
}

/// The agent of an earlier release takes none. If a cluster needs them, it reports that they are missing.
pub(super) fn pass_credentials(home: &Layout) {
    if let Err(error) = daemon_clients::keys::pass_credentials(home) {
        tracing::warn!("keys.credentials: {error:#}");
    }
}

/// Ends the pause of a writer whose last attempt needed an operator, who has presumably corrected the cause. Its server is not running.
pub(super) fn retry_failed_writer(home: &Layout) -> Result<()> {
    let cluster = Cluster::load(home)?;
    let status = cluster
        .writer()
        .map(|writer| probe::instance_status_blocking(home, &writer.name));
    match status {
        // The agent restarts it at once.
        Some(Ok(status)) if status.failure.is_some() => Process::of(status.process_pid).map_or(Ok(()), processes::kill),
        _ => Ok(()),
    }
}

/// Reports the writer's activities until the cluster endpoint answers. Returns `false` if the wait was interrupted.
pub(super) fn wait_until_ready(context: &Context<'_>, is_interrupted: impl Fn() -> bool) -> Result<bool> {
    let home = context.home;
    if Hosts::load(home)?.is_some() {
        return member::wait_until_ready(context, is_interrupted);
    }
    master_key::wait(context, master_key::TIMEOUT, &is_interrupted)?;
    let mut wait = Wait::up_to(ACTIVITY_TIMEOUT);
    let (mut reported, mut failing_since, mut attempts) = (String::new(), None, 0);
    let mut read_only_since = None;
    while !is_interrupted() {
        // A failover may name another writer meanwhile.
        let cluster = Cluster::load(home)?;
        let mut awaited = "control";
        if cluster.exists() {
            awaited = &validation::writer(&cluster)?.name;
            // A writer that is starting does not answer yet.
            if let Ok(status) = probe::instance_status_blocking(home, awaited) {
                let activity = status.activity.as_str();
                if activity != reported && !activity.is_empty() {
                    context.step(format!("  {}", activity.lines().next().unwrap_or_default()));
                    attempts += u32::from(activity.starts_with("starting again"));
                    activity.clone_into(&mut reported);
                    wait.note_progress();
                    systemd::extend_timeout(context, ACTIVITY_TIMEOUT);
                }
                if !status.changes.is_empty() {
                    // The writer is rebuilding lost segments.
                    read_only_since = None;
                }
                if let Some(failure) = &status.failure {
                    return Err(Error::from_text(ErrorCode::InvalidConfiguration, failure).into());
                }
                if cluster.is_stopped && status.state == InstanceState::Stopped {
                    context.step(format!(
                        "{0} is stopped until `borealis cluster start {0}`",
                        home.name()
                    ));
                    return Ok(true);
                }
                if status.accepts_clients() && is_endpoint_ready(&cluster, status.is_paused)? {
                    return Ok(true);
                }
            }
        } else if UnixStream::connect(home.control_socket()).is_ok() {
            return Ok(true);
        }
        if !serves_reads_only(home, &cluster) {
            read_only_since = None;
            check_daemons(home, awaited, &mut failing_since)?;
        } else if READ_ONLY_TIMEOUT < read_only_since.get_or_insert_with(Instant::now).elapsed() {
            context.note("the cluster is read-only: only the reader endpoint answers until a writer can start; `borealis status` shows what is missing");
            return Ok(true);
        }
        if ATTEMPTS_MAX < attempts || !wait.pause() {
            return Err(with_log(home, awaited, ErrorCode::Timeout, "the cluster does not answer").into());
        }
    }
    Ok(false)
}

/// Whether a reader has started without a writer, which it does if there is no write quorum or no metadata store.
fn serves_reads_only(home: &Layout, cluster: &Cluster) -> bool {
    let mut statuses = cluster
        .readers()
        .flat_map(|reader| probe::instance_status_blocking(home, &reader.name));
    statuses.any(|status| status.state == InstanceState::Available && status.hears_writer == Some(false))
}

/// Sets the first cluster's retention period, if the start has named one.
pub(super) fn apply_retention(context: &Context<'_>, seconds: Option<u64>) -> Result<()> {
    if let Some(seconds) = seconds
        && Cluster::load(context.home)?.exists()
    {
        match crate::storage::set_retention(context.home, seconds) {
            Ok(()) => context.step(describe_retention(seconds)),
            // The other hosts may still be down.
            Err(error) if Hosts::load(context.home)?.is_some() => {
                context.warn(format!("--retention was not applied: {error:#}"))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Fails if the `awaited` daemon was stopped, or if any daemon has been failing for too long.
fn check_daemons(home: &Layout, awaited: &str, failing_since: &mut Option<Instant>) -> Result<()> {
    let daemons = daemon::list(home)?;
    require!(!daemons.iter().any(|daemon| daemon.stopped && daemon.name == awaited), InvalidState,
        "{awaited} was stopped and stays down"; "`borealis start {awaited}` starts it");
    // A cluster serves without the API.
    match daemons
        .iter()
        .find(|daemon| daemon.failing && daemon.name != cluster_config::api::NAME)
    {
        Some(Listed { name, .. }) if FAILING_TIMEOUT < failing_since.get_or_insert_with(Instant::now).elapsed() => {
            return Err(with_log(home, name, ErrorCode::Unavailable, &format!("{name} keeps failing")).into());
        }
        Some(_) => {}
        None => *failing_since = None,
    }
    Ok(())
}

/// An error that quotes the end of a daemon's log.
fn with_log(home: &Layout, name: &str, code: ErrorCode, problem: &str) -> Error {
    let log = std::fs::read(home.log_file(name)).unwrap_or_else(|error| format!("({error})").into_bytes());
    let log = String::from_utf8_lossy(&log);
    let lines: Vec<&str> = log.lines().collect();
    let tail = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
    Error::new(code, format!("{problem}; the log of {name} ends with:\n{tail}")).with_hint(format!(
        "`borealis status` shows what is missing, and `borealis logs {name}` why"
    ))
}
