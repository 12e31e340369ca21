//! Runs the etcd member that the control process has recorded for this host, and copies its messages to the daemon's log.
//!
//! Invariant: etcd never outlives the daemon, and a member's data is deleted only after its record.

use std::os::unix::fs::DirBuilderExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cluster_records::layout::Layout;
use cluster_records::metadata;
use control_api::error;
use metadata_store::{Files, LocalMember, etcd_program};
use rustix::process::Signal;
use supervision::Process;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::watch;

const SETPRIV: &str = "/usr/bin/setpriv";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long etcd may take to hand its leadership over and exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// A member exits as soon as it is removed, and the control process learns of the removal within this time.
const REMOVAL_DELAY: Duration = Duration::from_secs(3);

/// Runs until it is stopped, etcd fails, or the host is no longer a member.
pub(crate) async fn run(layout: &Layout, mut stop: watch::Receiver<bool>) -> Result<()> {
    let files = metadata::files(layout);
    let created = std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&files.etcd);
    created.with_context(|| format!("create {}", files.etcd.display()))?;
    while !*stop.borrow() {
        let member = files.member()?;
        files.clean_up_for(member.as_ref())?;
        let Some(member) = member else { break };
        let mut etcd = start(&files, &member)?;
        let logging = tokio::spawn(copy_log(etcd.stderr.take().context("etcd has no standard error")?));
        tokio::select! {
            status = etcd.wait() => {
                let status = status?;
                logging.await??;
                if !status.success() || tokio::time::timeout(REMOVAL_DELAY, replaced(&files, &member)).await.is_err() {
                    bail!("etcd has ended with {status}");
                }
            }
            replaced = replaced(&files, &member) => {
                replaced?;
                etcd.kill().await?;
            }
            _ = stop.changed() => terminate(&mut etcd).await?,
        }
    }
    Ok(())
}

fn start(files: &Files, member: &LocalMember) -> Result<Child> {
    let program =
        etcd_program().context(error!(NotFound, "etcd is not installed"; "install the package etcd-server"))?;
    tracing::info!(data = member.data_directory(), "etcd.start");
    Command::new(SETPRIV)
        .args(["--pdeathsig", "KILL"])
        .arg(program)
        .args(member.arguments())
        // etcd takes settings and proxies from the environment.
        .env_clear()
        // The store is small, and with more threads each message wakes several of them.
        .env("GOMAXPROCS", "1")
        .envs(cfg!(target_arch = "aarch64").then_some(("ETCD_UNSUPPORTED_ARCH", "arm64")))
        .current_dir(&files.etcd)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("start {SETPRIV}"))
}

async fn replaced(files: &Files, member: &LocalMember) -> Result<()> {
    while files
        .member()?
        .is_some_and(|now| now.data_directory() == member.data_directory())
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn terminate(etcd: &mut Child) -> Result<()> {
    if let Some(process) = etcd.id().and_then(Process::of) {
        process.signal(Signal::TERM)?;
    }
    match tokio::time::timeout(STOP_TIMEOUT, etcd.wait()).await {
        Ok(status) => Ok(status.map(drop)?),
        Err(_) => Ok(etcd.kill().await?),
    }
}

async fn copy_log(errors: ChildStderr) -> std::io::Result<()> {
    let mut lines = BufReader::new(errors).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        tracing::info!("etcd: {}", String::from_utf8_lossy(&line));
    }
    Ok(())
}
