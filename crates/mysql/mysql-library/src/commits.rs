//! Lets a commit with the binlog wait for the volume once.
//!
//! MySQL syncs InnoDB's log before it writes a group of transactions to the binlog, which it then syncs. All changes have one order, so
//! the second sync covers both.

use std::io;
use std::sync::LazyLock;

use innodb_library::patches::Stock;
use innodb_library::symbols::function;

use crate::thd::{THD, session};

static SYNC_ENGINES: Stock<unsafe extern "C" fn(bool) -> bool> = Stock::new();
// SAFETY: the name of the symbol encodes its argument, which says whether to sync.
static WRITE_LOG: LazyLock<extern "C" fn(bool)> =
    LazyLock::new(|| unsafe { function(c"_Z24log_buffer_flush_to_diskb") });

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    LazyLock::force(&WRITE_LOG);
    // SAFETY: the process has one thread, and the name of the symbol encodes its argument.
    unsafe { SYNC_ENGINES.wrap(c"_Z13ha_flush_logsb", sync_engines) }
}

/// Returns whether it has failed. A replica without a binlog of its own also syncs its groups here, and no other sync follows.
unsafe extern "C" fn sync_engines(is_for_group: bool) -> bool {
    // SAFETY: the argument is MySQL's, and the session is this thread's.
    unsafe {
        if !is_for_group || session().is_none_or(|session| (THD.skips_binlog)(session)) {
            return SYNC_ENGINES.get()(is_for_group);
        }
    }
    WRITE_LOG(false);
    false
}
