//! Requests that export tables or WAL, and their results.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::store::StoreOptions;

/// Writes the tables of a snapshot to a store. They are read from a temporary cluster, so the writer has no work.
#[derive(Clone, Serialize, Deserialize)]
pub struct ExportSnapshot {
    /// The snapshot.
    pub name: String,
    /// The repository that has it, which is reached with stored settings; `None` stands for the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The destination. Its files are named `DATABASE/SCHEMA-TABLE-NUMBER.FORMAT`.
    pub url: String,
    /// How the destination is reached.
    pub store: StoreOptions,
    /// The format of the files.
    pub format: ExportFormat,
    /// The databases to export; all if it is empty.
    pub databases: Vec<String>,
    /// The tables to export, as `NAME` or `SCHEMA.NAME`; all if it is empty.
    pub tables: Vec<String>,
    /// A further restriction, as `DATABASE`, `DATABASE.SCHEMA` or `DATABASE.SCHEMA.TABLE`; none if it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only: Vec<String>,
    /// The name of the temporary cluster, for a caller that removes it after an interruption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporary_cluster: Option<String>,
}

/// The file format of an exported table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ExportFormat {
    /// CSV with a header line.
    Csv,
    /// Apache Parquet.
    Parquet,
}

/// The result of [`ExportSnapshot`].
#[derive(Serialize, Deserialize)]
pub struct SnapshotExported {
    /// The snapshot.
    pub name: String,
    /// The destination.
    pub url: String,
    /// The format of the files.
    pub format: ExportFormat,
    /// The exported tables.
    pub tables: Vec<ExportedTable>,
}

/// One table of an export.
#[derive(Serialize, Deserialize)]
pub struct ExportedTable {
    /// Its database.
    pub database: String,
    /// Its schema.
    pub schema: String,
    /// Its name.
    pub name: String,
    /// The size of its files.
    pub bytes: u64,
}

/// Reassembles PostgreSQL's WAL files from the storage nodes.
#[derive(Clone, Serialize, Deserialize)]
pub struct ExportWal {
    /// The first LSN; `None` stands for the start of the retained WAL.
    pub from_lsn: Option<u64>,
    /// The last LSN; `None` stands for the end of the durable WAL.
    pub to_lsn: Option<u64>,
    /// The absolute path of a directory that is empty or does not exist yet.
    pub directory: PathBuf,
}

/// The result of [`ExportWal`]. LSNs are written as PostgreSQL writes them.
#[derive(Serialize, Deserialize)]
pub struct WalExported {
    /// The start of the first record.
    pub from_lsn: String,
    /// The end of the last record.
    pub to_lsn: String,
    /// The number of records.
    pub records: u64,
    /// The number of WAL files.
    pub files: u64,
    /// The directory that has them.
    pub directory: PathBuf,
}
