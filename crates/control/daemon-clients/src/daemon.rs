//! The daemons of a cluster: their kinds, and the states that they are in.

use std::io::ErrorKind;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use compute::status::{InstanceState, InstanceStatus};
use control_api::instances::State;
use control_api::{Error, ErrorCode, require};
use serde::{Deserialize, Serialize};
use supervision::{Listener, Process};

use crate::agent_protocol::{self, AgentRequest};
use crate::frozen;

/// What a daemon is: the argument of `borealis role`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A storage node.
    Storage,
    /// The control process, which serves the metadata store.
    Control,
    /// This host's member of the etcd cluster that keeps the metadata store.
    Etcd,
    /// A writer or a reader.
    Instance,
    /// The proxy, which serves the endpoints.
    Proxy,
    /// The backup process.
    Backup,
    /// The gateway, through which other hosts reach this one.
    Gateway,
    /// The API process, which serves the AWS APIs and the console.
    Api,
}

impl Kind {
    /// The API stops first, so that it requests nothing more, and then the writer, so that it can ship its log. The
    /// daemons that the others need stop last.
    pub const IN_ORDER_OF_STOPPING: [Kind; 8] = [
        Kind::Api,
        Kind::Instance,
        Kind::Proxy,
        Kind::Backup,
        Kind::Storage,
        Kind::Control,
        Kind::Etcd,
        Kind::Gateway,
    ];
}

/// A daemon, as the agent sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Listed {
    /// Its name.
    pub name: String,
    /// Its process, if it has one.
    pub pid: Option<u32>,
    /// An operator has paused it.
    pub paused: bool,
    /// It is to stay down.
    pub stopped: bool,
    /// It has died soon after each of its last starts.
    pub failing: bool,
    /// Why it is considered frozen or hung, if it is.
    #[serde(default)]
    pub unresponsive: Option<String>,
}

impl Listed {
    /// Whether it is meant to run.
    pub fn is_enabled(&self) -> bool {
        !self.stopped && !self.paused
    }

    /// Whether it has a process that is not known to be frozen or hung.
    pub fn can_answer(&self) -> bool {
        self.pid.is_some() && !self.paused && self.unresponsive.is_none()
    }
}

/// The daemons of a cluster, whether or not the agent answers.
pub struct Observed {
    /// Without the agent, only the daemons that have a process are known.
    pub daemons: Vec<Listed>,
    /// Why the agent did not answer.
    pub agent_error: Option<Error>,
}

impl Observed {
    /// Why the agent did not answer, unless that is because it is not running.
    pub fn agent_fault(&self) -> Option<&Error> {
        self.agent_error
            .as_ref()
            .filter(|error| error.code != ErrorCode::NotRunning)
    }
}

/// Combines what the agent knows of a daemon with the state that the daemon reports, if it answers.
pub fn state(listed: Option<&Listed>, reported: Option<State>) -> State {
    match (listed, reported) {
        (None, _) => State::Stopped,
        (Some(listed), _) if listed.paused => State::Paused,
        (Some(listed), _) if listed.stopped => State::Stopped,
        (Some(listed), _) if listed.unresponsive.is_some() => State::Unresponsive,
        (Some(listed), Some(reported)) if listed.pid.is_some() => reported,
        (Some(listed), _) if listed.failing => State::Failed,
        (Some(_), _) => State::Starting,
    }
}

/// The state that an instance's own answer stands for.
pub fn reported_state(answer: &InstanceStatus) -> State {
    match answer.state {
        _ if answer.is_paused => State::AutoPaused,
        InstanceState::Starting => State::Starting,
        // Only the agent's list decides whether an instance is stopped.
        InstanceState::Available | InstanceState::Stopped => State::Available,
    }
}

/// Whether the daemon of this name belongs to the host rather than to one cluster.
pub fn serves_all_clusters(name: &str) -> bool {
    ["api", "control", "etcd", "gateway"].contains(&name) || name.starts_with("storage-")
}

/// Asks the agent for the daemons of a cluster, including those of the host. It fails if the agent is not running.
pub fn list(layout: &Layout) -> Result<Vec<Listed>> {
    agent_protocol::ask(layout, AgentRequest::List)
}

/// The same, but daemons keep serving without the agent, and are then found by their pid files.
pub fn observe(layout: &Layout) -> Result<Observed> {
    let (daemons, agent_error) = match list(layout) {
        Ok(daemons) => (daemons, None),
        Err(error) => {
            let mut daemons = unsupervised(layout)?;
            if !layout.is_home() {
                let of_host = unsupervised(&layout.home())?.into_iter();
                daemons.extend(of_host.filter(|daemon| serves_all_clusters(&daemon.name)));
            }
            (daemons, Some(error.into()))
        }
    };
    Ok(Observed { daemons, agent_error })
}

/// The names and processes of the daemons that have a pid file in this cluster's directory and are alive.
pub fn living(layout: &Layout) -> Result<Vec<(String, Process)>> {
    let folder = layout.directory().join("run");
    let entries = match std::fs::read_dir(&folder) {
        // A copy of the directory may lack the folder.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(|| format!("list {}", folder.display()))?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "pid")
            && let Some(name) = path.file_stem().and_then(|name| name.to_str())
            && let Some(process) = Process::from_file(&path, layout.directory())
        {
            found.push((name.to_owned(), process));
        }
    }
    Ok(found)
}

fn unsupervised(layout: &Layout) -> Result<Vec<Listed>> {
    let describe = |(name, process): (String, Process)| Listed {
        pid: Some(process.pid()),
        paused: frozen::is_paused(layout, &name),
        unresponsive: frozen::describe(process),
        name,
        stopped: false,
        failing: false,
    };
    Ok(living(layout)?.into_iter().map(describe).collect())
}

/// Fails if a process other than the proxy has the port, because it could ask the client for the password.
pub fn refuse_unknown_listener(layout: &Layout, port: u16) -> Result<()> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let proxy = Process::from_file(&layout.pid_file("proxy"), layout.directory());
    let is_proxy = |listener: Listener| proxy.is_some_and(|proxy| listener.is_held_by(proxy.pid()));
    let listener = Listener::at(address).with_context(|| format!("find the listener on {address}"))?;
    require!(listener.is_none_or(is_proxy), InvalidState,
        "port {port} belongs to another process, not to this cluster's endpoint";
        "`borealis status` shows what runs, and `borealis logs proxy` why the endpoint does not");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(pid: Option<u32>, paused: bool, stopped: bool, failing: bool) -> Listed {
        Listed {
            name: "storage-1".to_owned(),
            pid,
            paused,
            stopped,
            failing,
            unresponsive: None,
        }
    }

    #[test]
    fn the_state_is_the_most_important_fact() {
        let lives = listed(Some(1), false, false, false);
        assert_eq!(state(Some(&lives), Some(State::Available)), State::Available);
        assert_eq!(state(Some(&lives), Some(State::CatchingUp)), State::CatchingUp);
        assert_eq!(state(Some(&lives), None), State::Starting);
        let dies = listed(None, false, false, true);
        assert_eq!(state(Some(&dies), None), State::Failed);
        let back = listed(Some(1), false, false, true);
        assert_eq!(state(Some(&back), Some(State::Available)), State::Available);
        let paused = listed(Some(1), true, false, false);
        assert_eq!(state(Some(&paused), None), State::Paused);
        let down = listed(None, false, true, false);
        assert_eq!(state(Some(&down), None), State::Stopped);
        assert_eq!(state(None, None), State::Stopped);
    }
}
