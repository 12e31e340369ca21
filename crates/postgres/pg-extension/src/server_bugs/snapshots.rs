//! Refuses to export a reader's snapshot that has overflowed with subtransactions.
//!
//! PostgreSQL would export it without its running transactions. The importer takes those for aborted, and sets hint bits accordingly.

use std::sync::OnceLock;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo};
use crate::binding::{PgSqlErrorCode, guarded};
use crate::server::builtin_functions::{self, Function};
use crate::server::errors;

static STOCK: OnceLock<Function> = OnceLock::new();

pub fn install() {
    let [stock] = builtin_functions::replace([(c"pg_export_snapshot", export as Function)]);
    STOCK.get_or_init(|| stock.expect("a built-in function has an address"));
}

unsafe extern "C-unwind" fn export(call: FunctionCallInfo) -> Datum {
    // SAFETY: `install` has run, and this frame has no destructor.
    unsafe {
        guarded(check);
        STOCK.get().unwrap_unchecked()(call)
    }
}

fn check() {
    // SAFETY: the statement that calls the function has a snapshot, which is the one that is exported.
    let snapshot = unsafe { &*pg_sys::GetActiveSnapshot() };
    if snapshot.takenDuringRecovery && snapshot.suboverflowed {
        errors::raise(
            PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
            "this release of PostgreSQL cannot export a reader's snapshot while a transaction has many subtransactions"
                .to_owned(),
            "Try again later, use the writer, or install a later minor release.",
        );
    }
}
