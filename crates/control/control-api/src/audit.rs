//! Operations on the audit log.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// The entries of one listing.
pub const ENTRIES_MAX: usize = 10_000;

operations! {
    /// An operation on the audit log.
    AuditRequest {
        Query ListAuditEntries -> AuditEntries;
        Query VerifyAuditLog -> Vec<AuditChain>;
        Change ArchiveAuditLog -> AuditArchive;
        Change SetSqlAudit -> SqlAudit;
    }
}

/// Lists the latest entries that match all filters. If the call names a cluster, only its entries match.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ListAuditEntries {
    /// The earliest time.
    pub since: Option<Time>,
    /// The latest time.
    pub until: Option<Time>,
    /// The kind of entries.
    pub kind: Option<AuditKind>,
    /// The database user, operating system user or access key.
    pub user: Option<String>,
    /// Only refusals match.
    pub only_refusals: bool,
    /// The host whose log is read, instead of all hosts.
    pub host: Option<String>,
    /// Lists the earliest entries after this number instead of the latest ones. Each host has its own numbers.
    pub after: Option<u64>,
    /// The greatest number of entries.
    pub limit: usize,
}

/// What an entry is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditKind {
    /// An attempt to log in to a database.
    Login,
    /// A command, or a request to the API or the console.
    Operation,
    /// The use of an encryption key.
    Key,
    /// A statement.
    Sql,
    /// The audit log itself.
    Log,
}

/// The result of [`ListAuditEntries`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct AuditEntries {
    /// The entries, oldest first.
    pub entries: Vec<AuditEntry>,
    /// Whether more entries match.
    pub has_more: bool,
    /// The size of the logs that were searched.
    pub log_bytes: u64,
    /// The hosts that did not answer.
    pub missing_hosts: Vec<String>,
}

/// An entry of a host's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The host.
    #[serde(default)]
    pub host: String,
    /// Its number in that host's chain.
    pub sequence: u64,
    /// When it happened.
    pub time: Time,
    /// What it is about.
    pub kind: AuditKind,
    /// What was done.
    pub action: String,
    /// `started`, `succeeded`, `refused` or `failed`.
    pub outcome: String,
    /// The daemon that recorded it.
    pub process: Option<String>,
    /// The cluster that it concerns.
    pub cluster: Option<String>,
    /// The database user, operating system user or access key that acted.
    pub user: Option<String>,
    /// The database.
    pub database: Option<String>,
    /// The client's address.
    pub client: Option<String>,
    /// The authentication method, or the front end of an operation.
    pub method: Option<String>,
    /// What was acted on.
    pub object: Option<String>,
    /// The reason for the outcome, or another explanation.
    pub detail: Option<String>,
    /// The SQL text.
    pub statement: Option<String>,
    /// The number that an entry of the kind `log` reports.
    pub count: Option<u64>,
    /// Its hash in the chain.
    pub hash: String,
}

/// Checks each host's hash chain against its anchor in the metadata store.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifyAuditLog {
    /// The host whose log is checked, instead of all hosts.
    pub host: Option<String>,
    /// Earlier values of [`AuditChain::head`], which the chains must contain.
    pub heads: Vec<String>,
}

/// The verdict on one host's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditChain {
    /// The host.
    pub host: String,
    /// The verdict.
    pub state: ChainState,
    /// What is wrong, unless the log is intact.
    pub problem: Option<String>,
    /// The number of the first bad entry of a damaged log.
    pub bad_sequence: Option<u64>,
    /// The entries of an intact log.
    pub entries_count: Option<u64>,
    /// The last entry of an intact log, as `HOST:NUMBER:HASH`.
    pub head: Option<String>,
    /// The entry that the metadata store names; null if it names none or cannot be read.
    pub anchored_sequence: Option<u64>,
    /// The entries that the host could not write.
    pub lost_count: Option<u64>,
}

/// Whether a log has passed verification.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChainState {
    /// It has passed.
    Intact,
    /// It has failed.
    Damaged,
    /// It could not be read.
    Unavailable,
}

/// Moves this host's entries to a subfolder and begins a new chain, so that verification passes again after damage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ArchiveAuditLog;

/// The result of [`ArchiveAuditLog`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditArchive {
    /// Where the earlier entries are.
    pub folder: std::path::PathBuf,
}

/// Chooses the statements that a cluster records, and restarts its instances if they have to load the audit extension.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetSqlAudit {
    /// Without any class, SQL auditing is off.
    pub classes: BTreeSet<SqlClass>,
}

/// A class of statements, under pgaudit's name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SqlClass {
    /// Changes of the schema.
    Ddl,
    /// Changes of users and privileges.
    Role,
    /// Changes of rows.
    Write,
    /// Queries.
    Read,
    /// Every statement.
    All,
}

/// The result of [`SetSqlAudit`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SqlAudit {
    /// The managed parameters that were set.
    pub parameters: BTreeMap<String, String>,
    /// The instances that were restarted.
    pub restarted: Vec<String>,
}
