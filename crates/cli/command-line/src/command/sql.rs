//! `borealis sql` and `borealis psql`: the engine's own client, connected to the cluster endpoint.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, ExitStatus};

use anyhow::{Context, Result};
use clap::Args;
use control_api::hosts::{ClientCommand, CredentialsPath, DiagnoseClient, GetClientCommand};
use control_api::require;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::private_file;
use crate::session::Session;

pub const SQL_HELP: &str = "\
The client logs in as the administrator with the stored password, unless its arguments name another account. Options of
borealis, such as --dir, must come before the client's arguments. `--` separates the two, and is needed before -h and -y.

Examples:
  borealis sql
  borealis sql -c 'SELECT version()'        PostgreSQL
  borealis sql -e 'SELECT version()'        MariaDB";

pub const PSQL_HELP: &str = "\
psql logs in to the database postgres as the role postgres, with the stored password. PGUSER, PGPASSWORD, PGDATABASE and psql's
own arguments name others. Options of borealis, such as --dir, must come before psql's. `--` separates the two.

Examples:
  borealis psql
  borealis psql -c 'SELECT version()'
  borealis psql --cluster test -d template1";

#[derive(Args)]
pub struct SqlArguments {
    /// Arguments for the client.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Runs the client of either engine.
pub fn sql(session: &Session, arguments: &SqlArguments) -> Result<ExitCode> {
    run(session, "sql", GetClientCommand { requires_psql: false }, arguments)
}

/// Runs psql.
pub fn psql(session: &Session, arguments: &SqlArguments) -> Result<ExitCode> {
    run(session, "psql", GetClientCommand { requires_psql: true }, arguments)
}

fn run(session: &Session, name: &str, request: GetClientCommand, arguments: &SqlArguments) -> Result<ExitCode> {
    session.refuse_change_options(name)?;
    require!(!session.is_json, InvalidArgument, "`borealis {name}` has no JSON output"; "the client's options select its format");
    let client = session.query(request)?;
    let credentials = private_file::create(&client.credentials)?;
    // The client inherits the file.
    fcntl_setfd(&credentials, FdFlags::empty())?;
    let mut command = command(&client, &credentials);
    command.args(&arguments.arguments);
    let status = supervise(command).with_context(|| format!("run {}", client.program.display()))?;
    if let Some(exit_code) = status.code().filter(|code| *code != 0)
        && let Some(hint) = session.query(DiagnoseClient { exit_code })?
    {
        eprintln!("hint:  {hint}");
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(ExitCode::from(
        code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1),
    ))
}

fn command(client: &ClientCommand, credentials: &File) -> Command {
    let mut command = Command::new(&client.program);
    for (name, value) in &client.environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let is_unset = |name: &str| std::env::var_os(name).is_none_or(|value| value.is_empty());
    command.envs(client.default_environment.iter().filter(|(name, _)| is_unset(name)));
    let path = format!("/proc/self/fd/{}", credentials.as_raw_fd());
    match &client.credentials_path {
        CredentialsPath::Variable(name) => command.env(name, path),
        CredentialsPath::Option(name) => command.arg(format!("{name}={path}")),
    };
    command
}

/// Runs the client to its end, and terminates it if this process is asked to.
fn supervise(command: Command) -> Result<ExitStatus> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // A terminal sends these to the client as well, which survives them: Ctrl-C cancels a query.
        let _interrupt = signal(SignalKind::interrupt())?;
        let _quit = signal(SignalKind::quit())?;
        let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
        let mut child = tokio::process::Command::from(command).spawn()?;
        loop {
            tokio::select! {
                status = child.wait() => return Ok(status?),
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
            // The child has not been reaped, so no other process can have its id.
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                kill_process(pid, Signal::TERM)?;
            }
        }
    })
}
