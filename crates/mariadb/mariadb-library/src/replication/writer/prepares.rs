//! Lets a commit with the binlog wait for the volume once, instead of for its prepare and then for the binlog.
//!
//! All changes have one order, so the binlog's sync also covers the prepare, whose own sync returns at once. InnoDB then takes that log
//! for durable, also on behalf of other threads. So whatever relies on InnoDB's sync alone has to wait by itself: a commit that the
//! binlog does not have, a step of XA, and the write of a page.
//!
//! Source: handler.cc (`ha_commit_trans`), log.cc (`write_transaction_to_binlog_events`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;

use crate::instance::instance;
use crate::log;
use crate::patches::Stock;
use crate::replication::server::{Session, THD, is_in_transaction};
use crate::sessions;

/// `OPTION_TABLE_LOCK`. After `LOCK TABLES`, statements do not lock their tables again.
const HAS_LOCKED_TABLES: u64 = 1 << 30;

static COMMIT: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static WRITE_TO_BINLOG: Stock<unsafe extern "C" fn(*mut c_void, *mut c_void) -> bool> = Stock::new();

thread_local! {
    static MAY_HAVE_WRITTEN: Cell<bool> = const { Cell::new(false) };
    static IS_IN_BINLOG: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the names of the symbols encode these types.
    unsafe {
        WRITE_TO_BINLOG.wrap(
            c"_ZN13MYSQL_BIN_LOG34write_transaction_to_binlog_eventsEPNS_18group_commit_entryE",
            write_to_binlog,
        )?;
        COMMIT.wrap(c"_Z15ha_commit_transP3THDb", commit)
    }
}

/// This thread's statement may change an InnoDB table. With a thread pool, every prepare waits, because a transaction changes threads.
pub(super) fn note_write() {
    MAY_HAVE_WRITTEN.set(sessions::are_supported());
}

unsafe extern "C" fn commit(session: Session, is_whole: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        if !MAY_HAVE_WRITTEN.get() {
            return COMMIT.get()(session, is_whole);
        }
        IS_IN_BINLOG.set(false);
        let error = log::without_waiting(|| COMMIT.get()(session, is_whole));
        if is_whole || !is_in_transaction(session) {
            MAY_HAVE_WRITTEN.set((THD.options)(session, HAS_LOCKED_TABLES) != 0);
            if let Some(instance) = instance().filter(|_| !IS_IN_BINLOG.get()) {
                log::sync(instance);
            }
        }
        error
    }
}

/// Returns after the sync of the transaction's group, with `false` for success.
unsafe extern "C" fn write_to_binlog(binlog: *mut c_void, entry: *mut c_void) -> bool {
    // SAFETY: the arguments are MariaDB's.
    let has_failed = unsafe { WRITE_TO_BINLOG.get()(binlog, entry) };
    IS_IN_BINLOG.set(!has_failed);
    has_failed
}
