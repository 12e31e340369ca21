//! The settings of a cluster's backup, and the sources of restores. Both are stored among the directory's secrets.

use std::fmt;
use std::path::PathBuf;

use archive::ArchiveError;
use object_store::{Access, Location, Patience, Proxy, Route, Store};
use serde::{Deserialize, Serialize};

/// The retention period of an automatic backup, as in Aurora.
pub const AUTOMATIC_KEEP_SECONDS: u64 = 86_400;

/// The settings of a continuous backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSettings {
    /// The URL of the backup repository.
    pub location: Location,
    /// How it is reached.
    pub access: Access,
    /// The retention period for point-in-time restores.
    pub keep_seconds: u64,
    /// The interval between the starts of two incremental backups.
    pub every_seconds: u64,
    /// The most WAL that storage nodes keep while the repository lacks it.
    pub backlog_bytes: u64,
    /// Nobody has asked for it. It follows the default store, and its history is deleted with its cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
}

/// The name of a cluster's repository in the default store. The id separates it from earlier clusters of the same name.
pub fn repository_name(cluster: &str, id: &str) -> String {
    format!("{cluster}-{id}")
}

/// How a restore reaches a backup repository. It holds secrets.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum BackupSource {
    /// A store, with its connection settings.
    Store {
        /// Its URL.
        location: Location,
        /// How it is reached.
        access: Box<Access>,
    },
    /// What `snapshot share` has printed.
    Link {
        /// The presigned URL.
        link: String,
        /// A file of trusted certificates.
        authorities: Option<PathBuf>,
        /// The HTTP proxies.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proxy: Option<Proxy>,
    },
}

impl BackupSource {
    /// Opens the store. A link is followed at once.
    pub fn open(&self) -> Result<Box<dyn Store>, ArchiveError> {
        match self {
            BackupSource::Store { location, access } => Ok(location.open(access)?),
            BackupSource::Link {
                link,
                authorities,
                proxy,
            } => {
                let route = Route {
                    authorities: authorities.as_deref(),
                    proxy: proxy.as_ref(),
                };
                Ok(archive::open_share(link, route, Patience::DAEMON)?.1)
            }
        }
    }

    /// A name for messages, without any secret.
    pub fn name(&self) -> String {
        match self {
            BackupSource::Store { location, .. } => location.to_string(),
            BackupSource::Link { .. } => "the store of a shared snapshot".to_owned(),
        }
    }
}

impl fmt::Debug for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BackupSource")
    }
}

/// The source from which the storage nodes fetch the data of one restore.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoreSource {
    /// The number by which their layers refer to it.
    pub archive: u64,
    /// How it is reached.
    #[serde(rename = "way")]
    pub source: BackupSource,
    /// An object that must be readable there.
    pub object: String,
}
