//! What a person wants of a backup, what its process is asked, and what `borealis backup --json` prints: fields are added, never
//! renamed.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use archive::ArchiveError;
pub use control_api::time::Time;
use object_store::{Access, Location, Patience, Proxy, Route, Store};
use serde::{Deserialize, Serialize};

/// What `backup to` says.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupSettings {
    pub location: Location,
    pub access: Access,
    /// Every second of so many can be restored.
    pub keep_seconds: u64,
    /// From the beginning of one round to that of the next.
    pub every_seconds: u64,
    /// Log that storage nodes keep at most while the store lacks it.
    pub backlog_bytes: u64,
}

/// A cluster's backup. What its process would have to tell is null while that does not answer.
#[derive(Debug, Serialize)]
pub struct Backup {
    pub url: Location,
    pub keep_seconds: u64,
    pub every_seconds: u64,
    pub backlog_bytes: u64,
    pub pid: Option<u32>,
    pub metrics: Option<String>,
    pub archive: Option<Report>,
}

/// What the backup process knows.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Report {
    /// It has read the archive.
    pub is_read: bool,
    /// The times that can be restored, oldest first. What lies between two is a gap.
    pub spans: Vec<Span>,
    /// Of the objects that those need.
    pub bytes: u64,
    /// What is uploaded of a whole copy that is under way.
    pub base_bytes: Option<u64>,
    /// Durable log that the store lacks.
    pub lag_bytes: Option<u64>,
    pub snapshots: usize,
    /// What fails just now.
    pub troubles: Vec<Trouble>,
    /// Why no object is removed just now.
    #[serde(default)]
    pub sparing: Option<Sparing>,
    /// When the last integrity check of this process ended.
    #[serde(default)]
    pub checked_at: Option<Time>,
    #[serde(default)]
    pub damage: Option<Damage>,
    #[serde(default)]
    pub went_back: Option<WentBack>,
    #[serde(default)]
    pub omitted_files: Vec<OmittedFile>,
}

/// A file that the settings refer to, and that the backup does not have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OmittedFile {
    pub path: String,
    pub why: String,
}

impl fmt::Display for OmittedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is not backed up: {}", self.path, self.why)
    }
}

/// Objects that are missing or damaged. No time in [`Report::spans`] depends on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Damage {
    pub objects: usize,
    /// What is wrong with the first few.
    pub examples: Vec<String>,
    /// The snapshots that cannot be restored.
    pub snapshots: Vec<String>,
    /// The newest state cannot be restored until a new base copy is complete.
    pub needs_base: bool,
}

/// The store has lost its newest manifests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WentBack {
    pub noticed_at: Time,
    /// The newest one that it still had; zero if it had none.
    pub found_manifest: u64,
    /// The newest one that it had acknowledged.
    pub written_manifest: u64,
}

/// A restore may still read what would be removed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sparing {
    pub why: String,
    pub hint: String,
}

/// Times of which each can be restored.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Span {
    pub from: Time,
    pub until: Time,
}

/// Something that fails.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trouble {
    /// What the process tries to do.
    pub task: String,
    /// The first failure in a row.
    pub since: Time,
    /// The last one.
    pub error: String,
    pub hint: String,
}

/// What the backup process is asked, in one line of JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Question {
    Report,
    /// Put everything into the store that was committed by now.
    Upload,
    /// Upload, and check a sample of the objects that a restore would read.
    Round,
    /// Upload, check all of those objects, and keep the state under this name.
    CreateSnapshot(String),
    RemoveSnapshot(String),
    /// Read the manifests and these objects again.
    Recheck(BTreeSet<String>),
}

/// Its answer: how things are afterwards, or an error with its hint.
pub type Reply = Result<Report, String>;

impl From<archive::Span> for Span {
    fn from(span: archive::Span) -> Span {
        Span {
            from: Time::of_micros(span.from_us),
            until: Time::of_micros(span.until_us),
        }
    }
}

/// How an archive's store is reached. It has secrets.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Way {
    Store {
        location: Location,
        access: Box<Access>,
    },
    /// What `snapshot share` has printed.
    Link {
        link: String,
        authorities: Option<PathBuf>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proxy: Option<Proxy>,
    },
}

impl Way {
    /// The store that it leads to. A link is followed at once.
    pub fn open(&self) -> Result<Box<dyn Store>, ArchiveError> {
        match self {
            Way::Store { location, access } => Ok(location.open(access)?),
            Way::Link {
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

    /// Without any secret.
    pub fn name(&self) -> String {
        match self {
            Way::Store { location, .. } => location.to_string(),
            Way::Link { .. } => "the store of a shared snapshot".to_owned(),
        }
    }
}

impl fmt::Debug for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Way")
    }
}

/// The way that the storage nodes are to take for one restore.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ArchiveWay {
    /// Their layers name it by this number.
    pub archive: u64,
    pub way: Way,
    /// One that it has to lead to.
    pub object: String,
}

/// What a restore has left in its archive so far, for `status`.
#[derive(Clone, Default, Debug, Serialize)]
pub struct Unfetched {
    /// Bytes that the storage nodes are still to fetch, all copies together.
    pub bytes: u64,
    /// Bytes of all those copies.
    pub bytes_total: u64,
    /// Why some node cannot just now.
    pub error: Option<String>,
}
