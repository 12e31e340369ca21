//! Restarting, stopping and failing daemons. Wherever a daemon is named, `writer` stands for the instance in that role.

use serde::{Deserialize, Serialize};

/// The state of a daemon.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// It serves requests.
    Available,
    /// An idle instance whose server is stopped until a client needs it.
    AutoPaused,
    /// A storage node that is fetching log or segments from its peers.
    CatchingUp,
    /// It does not serve requests yet.
    Starting,
    /// A writer that cannot recover the volume until enough storage nodes are back.
    WaitingForQuorum,
    /// It is alive, but frozen or hung.
    Unresponsive,
    /// An operator has frozen it.
    Paused,
    /// It is not running, and is not being started.
    #[default]
    Stopped,
    /// It has died soon after each of its last starts.
    Failed,
}

/// Restarts one daemon or all instances gracefully, after checking their settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestartDaemons {
    /// The daemon; all instances if none is named.
    pub name: Option<String>,
}

/// The result of [`RestartDaemons`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Restarted {
    /// The daemons, in the order of their restarts.
    pub restarted: Vec<String>,
    /// Readers that are stopped or paused.
    pub skipped: Vec<String>,
}

/// Sends SIGKILL to a daemon, which is then restarted. For `writer`, the signal goes to the database server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KillDaemon {
    /// The daemon.
    pub name: String,
}

/// The result of [`KillDaemon`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Killed {
    /// The daemon.
    pub name: String,
    /// The process that received the signal.
    pub pid: u32,
    /// The name of that process, if it is the daemon's database server.
    pub server: Option<String>,
}

/// Stops a daemon until it is started by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StopDaemon {
    /// The daemon.
    pub name: String,
}

/// Starts a stopped daemon, or resumes a paused one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartDaemon {
    /// The daemon.
    pub name: String,
}

/// The result of [`StartDaemon`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Started {
    /// The daemon.
    pub name: String,
    /// It already had a process, which may have been paused.
    pub was_running: bool,
}

/// Freezes all processes of a daemon until it is started by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PauseDaemon {
    /// The daemon.
    pub name: String,
}

/// The daemon that an operation has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Named {
    /// Its name.
    pub name: String,
}

/// Kills the storage nodes of a zone and keeps them stopped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailZone {
    /// The zone.
    pub zone: String,
}

/// Starts the storage nodes of a zone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoreZone {
    /// The zone.
    pub zone: String,
}

/// The result of [`FailZone`] and [`RestoreZone`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ZoneChanged {
    /// The zone.
    pub zone: String,
    /// Its storage nodes.
    pub nodes: Vec<String>,
}
