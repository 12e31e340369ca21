//! Backups made of the cluster's files are refused: the files of permanent relations are empty.
//!
//! `pg_backup_start` and `pg_backup_stop` are replaced by errors. `replication/consumer.rs` refuses `BASE_BACKUP`.

use crate::binding::pg_sys::{Datum, FunctionCallInfo};
use crate::binding::{PgSqlErrorCode, pg_guard};
use crate::replication::consumer::BACKUP_HINT;
use crate::server::{builtin_functions, errors};

/// Refuses from now on; in the postmaster.
pub fn install() {
    builtin_functions::replace([(c"pg_backup_start", backup), (c"pg_backup_stop", backup)]);
}

#[pg_guard]
unsafe extern "C-unwind" fn backup(_call: FunctionCallInfo) -> Datum {
    errors::raise(
        PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
        "a backup of PostgreSQL's files: not supported by this version of Borealis yet".to_owned(),
        BACKUP_HINT,
    )
}
