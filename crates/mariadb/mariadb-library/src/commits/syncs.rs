//! The syncs on the path of a commit, and the two cases in which they return before their changes are durable.
//!
//! - With a binlog, the sync of a prepare returns at once. All changes have one order, so the binlog's sync covers it.
//! - The sync that decides a commit returns as soon as another transaction would gain from its locks.
//!
//! InnoDB then takes that log for durable, also on behalf of other threads. So a commit and the write of a page wait by themselves, and
//! neither case applies while a statement relies on InnoDB's sync alone.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use innodb_library::commits::groups;

use crate::instance::Instance;
use crate::log;

static DO_PREPARES_DECIDE: AtomicBool = AtomicBool::new(false);
static STOCK_SYNCS_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SKIPS_LOG_SYNCS: Cell<bool> = const { Cell::new(false) };
}

/// No sync of InnoDB's log is skipped until this is dropped. Its holder must also suspend early release.
pub(super) struct StockSyncs(());

impl StockSyncs {
    pub(super) fn begin() -> StockSyncs {
        STOCK_SYNCS_COUNT.fetch_add(1, SeqCst);
        StockSyncs(())
    }
}

impl Drop for StockSyncs {
    fn drop(&mut self) {
        STOCK_SYNCS_COUNT.fetch_sub(1, SeqCst);
    }
}

/// The server has no binlog.
pub(super) fn let_prepares_decide() {
    DO_PREPARES_DECIDE.store(true, SeqCst);
}

pub(super) fn do_prepares_decide() -> bool {
    DO_PREPARES_DECIDE.load(SeqCst)
}

/// InnoDB syncs its log file.
pub(crate) fn sync_log(instance: &Instance) {
    match SKIPS_LOG_SYNCS.get() && STOCK_SYNCS_COUNT.load(SeqCst) == 0 {
        true => {}
        false if do_prepares_decide() => log::sync_by(|| groups::decide(instance)),
        false => log::sync(instance),
    }
}

/// The server syncs any other file of the volume.
pub(crate) fn sync_plain_file(instance: &Instance) {
    log::sync_by(|| groups::sync_plain_file(instance));
}

/// Runs `body`, during which this thread's syncs of InnoDB's log may return at once.
pub(super) fn skipping_log_syncs<R>(body: impl FnOnce() -> R) -> R {
    let before = SKIPS_LOG_SYNCS.replace(true);
    let result = body();
    SKIPS_LOG_SYNCS.set(before);
    result
}
