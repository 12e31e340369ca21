//! Backups made of the cluster's files are refused: the files of permanent relations are empty.
//!
//! - `pg_backup_start` and `pg_backup_stop`, around a copy of the files, are replaced by errors.
//! - `BASE_BACKUP` is a command of replication connections, of which only the instance process may have one. That also
//!   refuses receivers of the log: it is streamed before it has its quorum, so they could get what the volume loses.

use pgrx::pg_guard;
use pgrx::pg_sys::{Datum, FunctionCallInfo};

use crate::configuration::reserved_name;
use crate::server::{builtin_functions, errors, process};
use crate::sql::utility_statements::refuse;

const HINT: &str =
    "Data is stored in the cluster volume, not in PostgreSQL's files. Use pg_dump or \"borealis backup\" instead.";

/// Refuses from now on; in the postmaster.
pub fn install() {
    builtin_functions::replace([(c"pg_backup_start", backup), (c"pg_backup_stop", backup)]);
}

#[pg_guard]
unsafe extern "C-unwind" fn backup(_call: FunctionCallInfo) -> Datum {
    refuse("a backup of PostgreSQL's files", HINT)
}

/// Refuses an authenticated replication connection, unless its client is the instance process.
pub fn refuse_foreign_replication() {
    if process::is_walsender() && !reserved_name::is_instance_process() {
        errors::refuse_connection(
            "replication connections, and with them pg_basebackup: not supported by this version of Borealis yet"
                .to_owned(),
            HINT,
        );
    }
}
