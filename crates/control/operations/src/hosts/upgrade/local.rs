//! One host's part of a rolling upgrade, which runs in its agent.

use std::fs::{File, TryLockError};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_config::engines::Libraries;
use cluster_records::files::remove_file;
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::programs::Programs;
use cluster_records::upgrade::{Compatibility, Program, UpgradeRequest};
use compute::status::{InstanceState, InstanceStatus};
use control_api::{Error, error, require};
use daemon_clients::agent_protocol::{AgentRequest, ask, ask_host};
use daemon_clients::daemon::{Kind, Listed};
use daemon_clients::probe;
use planner::upgrade::{Condition, Daemon, DaemonId, Host, Role};
use ring::digest;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::context::block_on;
use crate::hosts::processes;
use crate::hosts::start::{installation, launch};
use crate::instances::restart;

/// An agent's answer to every request of an upgrade.
#[derive(Serialize, Deserialize)]
pub struct Inventory {
    pub(crate) host: Host,
    pub(super) compatibility: Compatibility,
    pub(super) agent_pid: u32,
    /// An upgrade has installed a program here, and has not finished.
    pub(super) is_unfinished: bool,
    /// `borealis upgrade` is running on this host.
    pub(super) is_locked: bool,
}

/// Carries out a request, except that the caller runs [`replace_agent`] for `Install`. It blocks, and sends requests to the agent.
pub fn serve(home: &Layout, request: UpgradeRequest) -> Result<Inventory> {
    let programs = Programs::of(home);
    let is_new = |program: &Program| {
        let has_other_size = programs.installed.metadata()?.len() != program.size_bytes;
        anyhow::Ok(has_other_size || checksum(&programs.installed)? != program.checksum)
    };
    match request {
        UpgradeRequest::Check(program) if is_new(&program)? => {
            verify(&program, &program.path)?;
            return inspect(home, true);
        }
        UpgradeRequest::Check(_) => return inspect(home, false),
        UpgradeRequest::Stage(program) if is_new(&program)? => {
            programs.stage(&program.path, |copy| verify(&program, copy))?
        }
        UpgradeRequest::Stage(_) => remove_file(&programs.staged)?,
        UpgradeRequest::StagePrevious => programs.stage_previous()?,
        UpgradeRequest::Finish => programs.finish()?,
        UpgradeRequest::Inspect | UpgradeRequest::Install => {}
    }
    inspect(home, programs.staged.try_exists()?)
}

/// Installs the staged program and starts its agent. If that agent does not answer, the previous program takes over again.
/// The caller is the old agent, which has stopped serving and has released its lock.
pub fn replace_agent(home: &Layout) -> Result<()> {
    let programs = Programs::of(home);
    let install = || {
        programs.install_staged()?;
        launch::start_agent(home)?;
        ask::<IgnoredAny>(home, AgentRequest::List).map(drop)
    };
    let Err(error) = install() else { return Ok(()) };
    tracing::error!("agent.replace: the previous program is restored: {error:#}");
    if let Some(agent) = processes::find(home, "agent").filter(|agent| agent.pid() != std::process::id()) {
        processes::kill(agent)?;
    }
    // Even a full disk must not leave the host without an agent.
    let restored = programs.stage_previous().and_then(|()| programs.install_staged());
    launch::start_agent(home).and(restored)
}

/// Called by an agent before it starts any daemon. During an upgrade, it installs the libraries that belong to its program.
pub fn install_libraries(home: &Layout, libraries: Libraries) -> Result<()> {
    match Programs::of(home).previous.try_exists()? {
        true => installation::install_libraries(home, libraries),
        false => Ok(()),
    }
}

pub(super) fn compatibility() -> Compatibility {
    Compatibility::of_this_build(archive::FORMAT_VERSION.into())
}

pub(super) fn checksum(path: &Path) -> Result<String> {
    let mut file = File::open(path).with_context(|| format!("open {}", path.display()))?;
    let (mut digest, mut buffer) = (digest::Context::new(&digest::SHA256), vec![0; 128 << 10]);
    while let count @ 1.. = file.read(&mut buffer)? {
        digest.update(&buffer[..count]);
    }
    Ok(digest
        .finish()
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect())
}

/// Takes the lock that `borealis upgrade` holds while it runs, unless another process has it.
pub(super) fn try_lock(home: &Layout) -> Result<Option<File>> {
    let file = File::create(home.directory().join("run/upgrade.lock")).context("open the lock for upgrades")?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error).context("take the lock for upgrades"),
    }
}

fn verify(program: &Program, file: &Path) -> Result<()> {
    let (path, hint) = (
        program.path.display(),
        "install the same build at this path on every host, readable by the daemons' user",
    );
    let found = checksum(file).context(error!(NotFound, "the new program is missing"; "{hint}"))?;
    require!(found == program.checksum, InvalidState, "{path} is another build"; "{hint}");
    Ok(())
}

/// With `is_staged`, the wanted program is not installed yet, so every process is outdated.
fn inspect(home: &Layout, is_staged: bool) -> Result<Inventory> {
    let programs = Programs::of(home);
    let mut host = Host {
        name: Hosts::load(home)?.map_or_else(|| FIRST_HOST.to_owned(), |hosts| hosts.own),
        is_outdated: is_staged || !programs.is_installed(&executable(std::process::id()))?,
        daemons: Vec::new(),
    };
    for (layout, cluster) in home.clusters()? {
        for listed in ask_host::<Vec<Listed>>(&layout, &host.name, AgentRequest::List)? {
            let Some(role) = role_of(&layout, &cluster, &listed) else {
                continue;
            };
            let (condition, server) = block_on(async { Ok(examine(&layout, &cluster, &listed).await) })?;
            host.daemons.push(Daemon {
                role,
                is_outdated: test_program(listed.pid, |path| Ok(is_staged || !programs.is_installed(path)?))?,
                is_engine_outdated: test_program(server, is_replaced)?,
                has_unlogged_rows: role == Role::Writer
                    && cluster_config::engines::has_unlogged_rows(&layout, &listed.name),
                condition,
                id: DaemonId {
                    host: host.name.clone(),
                    cluster: (!layout.is_home()).then(|| layout.name().to_owned()),
                    name: listed.name,
                },
            });
        }
    }
    Ok(Inventory {
        host,
        compatibility: compatibility(),
        agent_pid: std::process::id(),
        is_unfinished: programs.previous.try_exists()?,
        is_locked: try_lock(home)?.is_none(),
    })
}

/// `None` for a daemon that is not meant to run, or that belongs to the host and not to this additional cluster.
fn role_of(layout: &Layout, cluster: &Cluster, listed: &Listed) -> Option<Role> {
    let role = match restart::kind_of(cluster, &listed.name) {
        Kind::Gateway => Role::Gateway,
        Kind::Control | Kind::Etcd => Role::Control,
        Kind::Storage => Role::Storage,
        Kind::Instance if cluster.readers().any(|reader| reader.name == listed.name) => Role::Reader,
        Kind::Instance => cluster
            .writer()
            .filter(|writer| writer.name == listed.name)
            .map(|_| Role::Writer)?,
        Kind::Backup => Role::Backup,
        Kind::Proxy => Role::Proxy,
        Kind::Api => Role::Api,
    };
    let is_of_host = role <= Role::Storage || role == Role::Api;
    let is_wanted = listed.pid.is_some() || (!listed.stopped && (is_of_host || cluster.serves()));
    (is_wanted && (layout.is_home() || !is_of_host)).then_some(role)
}

/// The condition of a daemon, and the process ID of its database server.
async fn examine(layout: &Layout, cluster: &Cluster, listed: &Listed) -> (Condition, Option<u32>) {
    let (name, mut status) = (&listed.name, InstanceStatus::default());
    let is_ready = match restart::kind_of(cluster, name) {
        // A daemon counts as stopped while it restarts.
        _ if listed.stopped || !listed.can_answer() => Ok(false),
        Kind::Instance => Ok(probe::instance_status(layout, name).await.is_ok_and(|answer| {
            status = answer;
            let wanted = if cluster.is_stopped {
                InstanceState::Stopped
            } else {
                InstanceState::Available
            };
            status.is_paused || (status.state == wanted && status.hears_writer != Some(false))
        })),
        kind => restart::is_ready(layout, kind, name).await,
    };
    let condition = match (is_ready, status.failure) {
        (Ok(true), _) => Condition::Ready,
        (Err(error), _) => Condition::Failed(Error::from(error).message),
        (_, Some(failure)) => Condition::Failed(Error::from(anyhow::Error::msg(failure)).message),
        _ if listed.paused => Condition::Failed("it is paused".to_owned()),
        _ if listed.failing => Condition::Failed("it keeps exiting".to_owned()),
        _ => Condition::Starting,
    };
    (condition, status.postmaster_pid)
}

pub(super) fn executable(pid: u32) -> PathBuf {
    format!("/proc/{pid}/exe").into()
}

/// Applies a test to the program of a process. The answer for a process that has exited is no.
fn test_program(pid: Option<u32>, test: impl FnOnce(&Path) -> std::io::Result<bool>) -> Result<bool> {
    let Some(path) = pid.map(executable) else {
        return Ok(false);
    };
    match test(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        answer => answer.with_context(|| format!("examine {}", path.display())),
    }
}

/// The kernel marks the link of a program whose file a package manager has replaced.
fn is_replaced(link: &Path) -> std::io::Result<bool> {
    Ok(std::fs::read_link(link)?.to_string_lossy().ends_with(" (deleted)"))
}
