//! The database servers of a host.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::engine::{EngineName, EngineVersion};

/// Lists all supported versions of all engines, with the servers that this host would run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListEngines;

/// Installs a server from conda-forge on this host, unless that has been done. It changes no data directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InstallEngine {
    /// The engine.
    pub engine: EngineName,
    /// Its major version. By default it is the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
}

/// One major version of an engine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedEngine {
    /// The engine.
    pub engine: EngineName,
    /// Such as `18` or `8.4`.
    pub engine_version: EngineVersion,
    /// The installed release, such as `8.4.2`, if it can run.
    pub release: Option<String>,
    /// The program of that release.
    pub server: Option<PathBuf>,
    /// Otherwise the reason.
    pub problem: Option<String>,
}
