//! `borealis sql`: the engine's own client, which knows where to connect, and as whom if nobody says.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use supervision::{Listener, Process};
use tokio::signal::unix::{SignalKind, signal};

use cluster_config::engines;
use cluster_config::layout::{Cluster, Layout};

/// Runs the client on the cluster endpoint.
pub fn run(layout: &Layout, arguments: &[String]) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    refuse_stranger(layout, cluster.port)?;
    let engine = engines::of(cluster.engine);
    let client = engine.client(cluster.port, &layout.password()?, arguments)?;
    let program = client.command.get_program().display().to_string();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let status = runtime.block_on(async {
        // A terminal sends these to the client as well, for which they are no end: Ctrl-C cancels a query.
        let _interrupt = signal(SignalKind::interrupt())?;
        let _quit = signal(SignalKind::quit())?;
        let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
        let child = tokio::process::Command::from(client.command).spawn();
        let mut child = child.with_context(|| format!("start {program}"))?;
        let process = child.id().and_then(Process::of);
        loop {
            tokio::select! {
                ended = child.wait() => return ended.with_context(|| format!("wait for {program}")),
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
            if let Some(process) = process {
                process.signal(Signal::TERM)?;
            }
        }
    })?;
    if let Some(hint) = status
        .code()
        .map_or(Ok(None), |code| engine.way_in(cluster.port, code))?
    {
        eprintln!("hint:  {hint}");
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(ExitCode::from(
        code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1),
    ))
}

/// Fails if another process than the cluster endpoint has its port: it could ask for the password.
fn refuse_stranger(layout: &Layout, port: u16) -> Result<()> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let proxy = Process::from_file(&layout.pid_file("proxy"), layout.directory());
    let is_ours = |listener: Listener| proxy.is_some_and(|proxy| listener.is_held_by(proxy.pid()));
    match Listener::at(address).with_context(|| format!("find out who listens on {address}"))? {
        Some(listener) if !is_ours(listener) => bail!(
            "port {port} belongs to another process, not to this cluster's endpoint\nhint:  `borealis status` shows what runs, \
             `borealis logs proxy` why the endpoint does not"
        ),
        _ => Ok(()),
    }
}
