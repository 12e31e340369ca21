//! Where an instance has its things, and the limits of readers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use compute::capacity::{CapacityFile, RangeMax};
use compute::config::Readers;
use compute::local_encryption::LocalEncryption;
use compute::secrets::Secrets;

use crate::options::InstanceSource;

/// The lag beyond which a reader is renewed, unless its starts are slow or it was renewed recently.
pub const RENEWAL_LAG_MIN: Duration = Duration::from_secs(1);
/// Up to this, repeated renewals raise the tolerated lag and the time between them.
pub const RENEWAL_BACKOFF_MAX: Duration = Duration::from_secs(20);
/// A reader is renewed before its changed pages take this much of its disk.
pub const CHANGED_BYTES_MAX: u64 = 8 << 30;
/// A reader is renewed before it has kept old page versions in the volume for this long.
pub const POSITION_AGE_MAX: Duration = Duration::from_secs(8 * 3600);
/// The binlog events of one transaction that a reader applies. It passes a larger one by a renewal.
pub const GROUP_BYTES_MAX: usize = 64 << 20;
/// How long a session that moves to a reader waits for that reader to catch up.
pub const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The default size of the files of a binlog that exists only for readers. Each start reads the last one.
pub const BINLOG_FILE_BYTES: u64 = 4 << 20;
/// Their default retention. Readers take the binlog from the volume's log, and need no old files.
pub const BINLOG_RETENTION: Duration = Duration::from_secs(10);

/// Raises the event for rows that differ from the writer's. It takes the reason, and does not block.
pub type ReportDifference = Arc<dyn Fn(&str) + Send + Sync>;

/// What follows from the cluster's directory.
#[derive(Clone)]
pub struct Config<S> {
    /// Such as `instance-1`.
    pub name: String,
    /// The cluster's directory.
    pub directory: PathBuf,
    /// What only one of the servers has.
    pub server: S,
    /// What its buffer pool is sized from.
    pub memory: MemorySource,
    /// Its instance class and its managed parameters.
    pub settings: InstanceSource,
    /// Whether the cluster has a policy that adds readers.
    pub autoscales: Arc<dyn Fn() -> io::Result<bool> + Send + Sync>,
    /// Called before the server is replaced because of the comparison.
    pub report_difference: ReportDifference,
    /// Whether the server's local files are encrypted.
    pub local_encryption: LocalEncryption,
    /// Where the cluster's secrets are stored. Only an instance process has that.
    pub secrets: Option<Arc<dyn Secrets>>,
    /// Where the server listens: a loopback address,
    pub listen_address: String,
    /// and a port.
    pub port: u16,
    /// The file with the administrator's password.
    pub password_file: PathBuf,
    /// The volume has the password of the cluster that it was made from: the account gets its own before any client is let in.
    pub renews_password: bool,
    /// TLS is on unless the settings turn it off.
    pub offers_tls: bool,
    /// What the server shows, unless its settings name another certificate,
    pub certificate_file: PathBuf,
    /// and its key.
    pub certificate_key_file: PathBuf,
}

/// What the buffer pool of an instance without a fixed class is sized from.
#[derive(Clone)]
pub struct MemorySource {
    /// The cluster is a clone or a restore beside the first one of its directory.
    pub is_additional: bool,
    /// The maximum of the cluster's capacity range.
    pub range_max: RangeMax,
    /// The instance's present capacity.
    pub capacity: CapacityFile,
    /// The instance's name.
    pub name: String,
    /// The readers on its host, which divide one default among themselves.
    pub local_readers: Readers,
}

impl MemorySource {
    /// The memory from which the default of `innodb_buffer_pool_size` follows. InnoDB sizes its page hash table only at a start, so a
    /// serverless instance starts large and then shrinks.
    pub fn default_bytes(&self) -> u64 {
        let readers = self
            .local_readers
            .names()
            .inspect_err(|error| tracing::warn!(%error, "readers.count"));
        let sharing = readers.ok().filter(|names| names.contains(&self.name));
        self.range_max.starting_bytes(self.is_additional) / sharing.map_or(1, |names| names.len() as u64)
    }
}

impl<S> Config<S> {
    /// The number at the end of its name.
    pub fn number(&self) -> u32 {
        self.name
            .rsplit('-')
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0)
    }

    /// Where everything of this instance lives. All of it is disposable.
    pub fn folder(&self) -> PathBuf {
        self.directory.join("instances").join(&self.name)
    }
}
