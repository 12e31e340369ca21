//! `borealis up`.

mod arguments;
mod restoring;

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use control_api::hosts::{HostStart, PrepareAccount, RunningHost, StartHost};
use control_api::membership::TOKEN_VARIABLE;

use super::down;
use crate::session::Session;
use crate::{options, private_file};
pub use arguments::{HostArguments, UpArguments};

pub fn run(session: &Session, arguments: UpArguments) -> Result<ExitCode> {
    // The metadata store, which records the keys, may not exist or be usable before the start.
    session.refuse_idempotency_key("up")?;
    start(session, arguments.into_request()?)
}

/// Starts the host, and prints its endpoints.
pub(super) fn start(session: &Session, request: StartHost) -> Result<ExitCode> {
    if rustix::process::geteuid().is_root() && !session.is_dry_run {
        become_service_account(session, &request)?;
    }
    session.run(request, |start| match start {
        HostStart::Running(host) => print(host),
        HostStart::Stopped(stopped) => down::print(stopped),
    })
}

/// Repeats this command as the account that the daemons run as. It returns only if root can do the rest, or with an error.
fn become_service_account(session: &Session, start: &StartHost) -> Result<()> {
    let Some(account) = session.prepare(PrepareAccount { start: start.clone() })? else {
        return Ok(());
    };
    let mut command = Command::new(&account.launcher);
    command.env(control_api::hosts::STARTED_BY_ROOT, "1");
    command
        .args(account.arguments)
        .args(options::arguments_with_directory(&session.directory));
    if let Some(link) = start.restore.as_ref().and_then(|source| source.link.as_deref()) {
        // This process has consumed standard input.
        command.stdin(private_file::create(link)?);
    }
    let region_token = start.region_join.as_ref().and_then(|join| join.token.as_deref());
    if let Some(token) = start
        .join
        .as_ref()
        .and_then(|join| join.token.as_deref())
        .or(region_token)
    {
        command.env(TOKEN_VARIABLE, token);
    }
    // The new program replaces this process, so that signals reach it even as the first process of a container.
    let error = command.envs(account.environment).current_dir("/").exec();
    Err(error).with_context(|| format!("start {}", account.launcher.display()))
}

fn print(host: &RunningHost) {
    if let Some(name) = &host.host {
        println!("{name} is running");
    }
    if let Some(url) = &host.cluster_endpoint {
        println!("cluster endpoint: {url}");
    }
    for notice in &host.notices {
        println!("{notice}");
    }
    if let Some(url) = &host.reader_endpoint {
        println!("reader endpoint:  {url}");
    }
    for cluster in &host.additional_clusters {
        println!("{}: {}", cluster.name, cluster.url);
    }
}
