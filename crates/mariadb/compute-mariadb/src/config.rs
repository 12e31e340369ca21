//! Where an instance of MariaDB has its things.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use compute::capacity::{CapacityFile, RangeMax};
use compute::config::Readers;
use mariadb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};
use mariadb_programs::Major;

use crate::galera::NextStart;
use crate::settings::InstanceSource;

/// Where in the cluster's directory the library is that MariaDB loads.
pub const LIBRARY: &str = "lib/borealis-mariadb.so";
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
pub(crate) const BINLOG_FILE_BYTES: u64 = 4 << 20;
/// Their default retention. Readers take the binlog from the volume's log, and need no old files.
pub(crate) const BINLOG_RETENTION: Duration = Duration::from_secs(10);

/// Raises the event for rows that differ from the writer's. It takes the reason, and does not block.
pub type ReportDifference = Arc<dyn Fn(&str) + Send + Sync>;

/// What follows from the cluster's directory.
#[derive(Clone)]
pub struct Config {
    /// Such as `instance-1`.
    pub name: String,
    /// The cluster's directory.
    pub directory: PathBuf,
    /// The series of its volume.
    pub major: Major,
    /// What its buffer pool is sized from.
    pub memory: MemorySource,
    /// Its instance class and its managed parameters.
    pub settings: InstanceSource,
    /// Whether the cluster has a policy that adds readers.
    pub autoscales: Arc<dyn Fn() -> io::Result<bool> + Send + Sync>,
    /// Called before the server is replaced because of the comparison.
    pub report_difference: ReportDifference,
    /// Where MariaDB listens: a loopback address,
    pub listen_address: String,
    /// and a port.
    pub port: u16,
    /// The file with the administrator's password.
    pub password_file: PathBuf,
    /// The volume has the password of the cluster that it was made from: the account gets its own before any client is let in.
    pub renews_password: bool,
    /// TLS is on unless the settings turn it off.
    pub offers_tls: bool,
    /// What MariaDB shows with `ssl = on`, unless its settings name another certificate,
    pub certificate_file: PathBuf,
    /// and its key.
    pub certificate_key_file: PathBuf,
    /// Present if the instance is one of several writers.
    pub galera: Option<NextStart>,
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
    pub(crate) fn default_bytes(&self) -> u64 {
        let readers = self
            .local_readers
            .names()
            .inspect_err(|error| tracing::warn!(%error, "readers.count"));
        let sharing = readers.ok().filter(|names| names.contains(&self.name));
        self.range_max.starting_bytes(self.is_additional) / sharing.map_or(1, |names| names.len() as u64)
    }
}

impl Config {
    /// The number at the end of its name.
    pub(crate) fn number(&self) -> u32 {
        self.name
            .rsplit('-')
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0)
    }

    /// Where everything of this instance lives. All of it is disposable.
    pub(crate) fn folder(&self) -> PathBuf {
        self.directory.join("instances").join(&self.name)
    }

    /// The end of a statement that gives a new cluster's administrator its password.
    pub(crate) fn account_with_password(&self) -> io::Result<String> {
        Ok(format!(
            "{ADMINISTRATOR}@'%' IDENTIFIED BY {}",
            self.password_literal()?
        ))
    }

    /// Statements that give an existing administrator its password. They set its hash, which no validation plugin can refuse.
    pub(crate) fn password_renewal(&self) -> io::Result<String> {
        Ok(format!(
            "{};\n\
             SET @strict = @@strict_password_validation, GLOBAL strict_password_validation = OFF;\n\
             SET @hash = CONCAT('*', UPPER(SHA1(UNHEX(SHA1({})))));\n\
             EXECUTE IMMEDIATE CONCAT('ALTER USER IF EXISTS ', @administrator, '@''%'' IDENTIFIED BY PASSWORD ', QUOTE(@hash));\n\
             SET GLOBAL strict_password_validation = @strict;\n",
            find_administrator(),
            self.password_literal()?
        ))
    }

    fn password_literal(&self) -> io::Result<String> {
        let password = std::fs::read_to_string(&self.password_file)?;
        Ok(format!(
            "'{}'",
            password.trim().replace('\\', "\\\\").replace('\'', "''")
        ))
    }
}

/// A statement that sets `@administrator` to the administrator's name.
pub(crate) fn find_administrator() -> String {
    let is_renamed = is_reserved(RENAMED_ADMINISTRATOR);
    format!(
        "SET @administrator = CONVERT(IF({is_renamed}, '{RENAMED_ADMINISTRATOR}', '{ADMINISTRATOR}') USING utf8mb3) COLLATE utf8mb3_bin"
    )
}

/// The condition that the cluster has a restricted master user, and has reserved this name for its administrator.
pub(crate) fn is_reserved(account: &str) -> String {
    format!(
        "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = '{RESERVATION_PREFIX}{account}')"
    )
}
