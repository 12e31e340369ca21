//! Holds the output of a statement until the files of tables that it has changed or may have read are durable.
//!
//! MyISAM, CSV and ARCHIVE write their rows to files that they never sync, and some DDL leaves its last step to the file system.

use std::cell::Cell;

use crate::audit;
use crate::instance::{WRITES_TABLE_FILES, instance};

thread_local! {
    static USES_TABLE_FILES: Cell<bool> = const { Cell::new(false) };
}

/// The running statement may read such files, and with `may_write` change them.
pub(super) fn note_use(may_write: bool) {
    // The instance's own statements show no rows to a client, and must not wait while the quorum is lost.
    if !audit::IS_INTERNAL.get() {
        USES_TABLE_FILES.set(true);
        WRITES_TABLE_FILES.set(WRITES_TABLE_FILES.get() || may_write);
    }
}

pub(super) fn wait() {
    if let Some(instance) = instance().filter(|_| USES_TABLE_FILES.get()) {
        instance.sync_table_files();
    }
}

pub(super) fn end_statement() {
    wait();
    USES_TABLE_FILES.set(false);
    WRITES_TABLE_FILES.set(false);
}
