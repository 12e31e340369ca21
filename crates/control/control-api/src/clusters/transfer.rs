//! Physical imports and exports of PostgreSQL data directories.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::engine::EngineVersion;

/// Holds the password for an import from a server. No daemon inherits it.
pub const IMPORT_PASSWORD_VARIABLE: &str = "BOREALIS_IMPORT_PASSWORD";

/// Where the data of a new cluster comes from.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportSource {
    /// The absolute path of a stopped server's data directory, or of a base backup in plain format.
    Directory(PathBuf),
    /// A running server.
    Server {
        /// Its connection URL, without a password.
        url: String,
        /// The password. Without one, libpq looks in its usual places.
        password: Option<String>,
    },
}

impl fmt::Display for ImportSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ImportSource::Directory(path) => path.display().fmt(f),
            ImportSource::Server { url, .. } => f.write_str(url.split('?').next().unwrap_or_default()),
        }
    }
}

/// What an import has done.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Imported {
    /// The directory, or the server's URL without its password and parameters.
    pub source: String,
    /// The major version.
    pub engine_version: EngineVersion,
    /// The size of the imported pages.
    pub bytes: u64,
    /// Whether the source has data checksums, all of which then matched.
    pub checksums_verified: bool,
    /// What differs from the source.
    pub warnings: Vec<String>,
}

/// Writes the cluster as a data directory of stock PostgreSQL. It runs in a command of the user that owns the host's directory.
#[derive(Clone, Serialize, Deserialize)]
pub struct ExportDataDirectory {
    /// The absolute path of a directory that is empty, does not exist yet, or holds an interrupted export.
    pub directory: PathBuf,
}

/// The result of [`ExportDataDirectory`].
#[derive(Serialize, Deserialize)]
pub struct DataDirectoryExported {
    /// The data directory.
    pub directory: PathBuf,
    /// The major version that starts it.
    pub engine_version: EngineVersion,
    /// It has exactly the commits up to this position.
    pub lsn: String,
    /// The size of its logged relations.
    pub bytes: u64,
    /// What differs from the cluster.
    pub warnings: Vec<String>,
}
