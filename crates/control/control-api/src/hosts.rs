//! Operations on a host's directory and its configuration.

mod connection;
mod engines;
mod logs;
mod settings;
mod start;
mod upgrade;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub use connection::*;
pub use engines::*;
pub use logs::*;
pub use settings::*;
pub use start::*;
pub use upgrade::*;

/// Root sets this environment variable when it repeats a command as the directory's owner, so that the audit log names root.
pub const STARTED_BY_ROOT: &str = "BOREALIS_STARTED_BY_ROOT";

impl HostRequest {
    /// Whether root may make this request before any directory exists. It must not write to one, so it is not recorded.
    pub fn is_preparation(&self) -> bool {
        matches!(self, HostRequest::PrepareAccount(_) | HostRequest::InstallEngine(_))
    }
}

operations! {
    /// An operation on a host's directory and its configuration.
    HostRequest {
        Change PrepareAccount -> Option<ServiceAccount>;
        Change StartHost -> HostStart;
        Change StopHost -> HostStopped;
        Change Upgrade -> Upgraded;
        Query ListConfig -> Vec<ConfigEntry>;
        Query GetConfig -> ConfigEntry;
        Change SetConfig -> ConfigEntry;
        Change ResetConfig -> ConfigEntry;
        Query GetConnectionString -> ConnectionString;
        Query GetClientCommand -> ClientCommand;
        Query DiagnoseClient -> Option<String>;
        Query FindLog -> LogFile;
        Query ListLogFiles -> Vec<LogFileStatus>;
        Query ReadLog -> LogPortion;
        Query GetVersions -> Versions;
        Query ListEngines -> Vec<ListedEngine>;
        Change InstallEngine -> ListedEngine;
    }
}

/// Stops all daemons of the directory, and keeps the data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StopHost;

/// The result of [`StopHost`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostStopped {
    /// The data directory.
    pub directory: PathBuf,
    /// Whether any daemon was running.
    pub was_running: bool,
}

/// Finds the log of a daemon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindLog {
    /// The daemon's name, `writer`, or `agent`.
    pub name: String,
}

/// The current log file of a daemon.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogFile {
    /// The daemon.
    pub name: String,
    /// The file. After a rotation, a new file has this path.
    pub path: PathBuf,
}

/// Reports the versions of this build.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetVersions;

/// The versions of this build, and of the formats that it writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Versions {
    /// The release.
    pub version: String,
    /// The format of the data directory.
    pub directory_format: u64,
    /// The format of the metadata store.
    pub metadata_store_format: u64,
    /// The format of backup repositories.
    pub archive_format: u64,
    /// The protocol between instances and storage nodes.
    pub storage_protocol: u64,
}
