//! Loading a dump of MySQL or MariaDB.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Runs the statements of a dump as the administrator, and maps the clauses that the cluster lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImportDump {
    /// The absolute path of the dump, which may be compressed with gzip. Without one, it is the caller's standard input.
    pub path: Option<PathBuf>,
    /// The database for a dump that names none. It is created unless it exists.
    pub database: Option<String>,
}

/// Reads a dump without a server, and reports what an import would map. Unlike the plan of an import, it consumes a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InspectDump(pub ImportDump);

/// What a dump contains.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DumpReport {
    /// The statements that are run.
    pub statements: u64,
    /// The tables that they create.
    pub tables: u64,
    /// The rows that they have changed, unless the dump was only inspected.
    pub rows: Option<u64>,
    /// The clauses that are replaced.
    pub mapped: Vec<DumpFinding>,
    /// The clauses and statements that are left out.
    pub skipped: Vec<DumpFinding>,
    /// The server's warnings.
    pub warnings: Vec<DumpFinding>,
}

/// Something that occurs in a dump once or more often.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DumpFinding {
    /// The clause, the statement or the warning.
    pub subject: String,
    /// The replacement, the consequence or the first message.
    pub detail: String,
    /// How often it occurs.
    pub count: u64,
    /// The line of the first statement that has it.
    pub first_line: u64,
}
