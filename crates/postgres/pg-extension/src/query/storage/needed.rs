//! How much WAL the pages of a scan must contain.
//!
//! Every version of a page that has the snapshot's changes shows it the same rows, because its xmin holds back pruning. Dirty buffers
//! and the overlay therefore need no flush. The position is taken after the snapshot and the table lock, so it also covers the
//! transaction that created, rewrote or truncated the table. That one has logged its pages, since `wal_level` is never `minimal`.

use std::cell::Cell;

use pg_scan::config::DURABILITY_WAIT_MAX;
use units::Lsn;

use crate::binding::pg_sys;
use crate::configuration::settings::start_lsn;
use crate::query::settings::{InjectedBug, injected_bug};
use crate::server::wait_events::{STORAGE_SCAN, ShownWait};
use crate::server::{async_commits, log_position};
use crate::version::backends;

thread_local! {
    /// The latest local transaction of this process whose snapshot is known to see only durable commits.
    static DURABLE_SNAPSHOT: Cell<Option<pg_sys::LocalTransactionId>> = const { Cell::new(None) };
    /// The durable position and the transaction at the latest wait that timed out.
    static TIMED_OUT: Cell<Option<(Lsn, pg_sys::LocalTransactionId)>> = const { Cell::new(None) };
}

/// A durable position that covers all changes which the current snapshots see, or `None` if the storage is too far behind.
pub fn for_scan() -> Option<Lsn> {
    if injected_bug() == InjectedBug::OldLsn {
        return Some(start_lsn());
    }
    // A commit may be visible just before this position passes its record, but its changes lie before that. A promotion keeps all
    // replayed WAL, so the position stays valid.
    if let Some(replayed) = log_position::replayed() {
        return Some(replayed);
    }
    // SAFETY: a process that runs a query has its `PGPROC`, and only it writes this field.
    let transaction = unsafe { backends::local_transaction(pg_sys::MyProc) };
    if injected_bug() != InjectedBug::OwnWal {
        let wanted = visible_before_durable(transaction).max(async_commits::visible_end());
        if !await_durable(wanted, transaction) {
            return None;
        }
        DURABLE_SNAPSHOT.set(Some(transaction));
    }
    Some(durable())
}

/// The end of the WAL that the transaction may see before it is durable, apart from asynchronous and early commits.
fn visible_before_durable(transaction: pg_sys::LocalTransactionId) -> Lsn {
    // SAFETY: all of these read variables of this process.
    let (has_written, is_worker, keeps_snapshot, last_record_end) = unsafe {
        (
            pg_sys::GetTopTransactionIdIfAny() != pg_sys::InvalidTransactionId,
            0 <= pg_sys::ParallelWorkerNumber,
            pg_sys::XACT_REPEATABLE_READ as i32 <= pg_sys::XactIsoLevel,
            Lsn::from_raw(pg_sys::XactLastRecEnd),
        )
    };
    // A snapshot that was imported from a replication slot sees commits that still wait for their quorum
    // (`SnapBuildInitialSnapshot`). A parallel worker does not know its leader's last record.
    let may_see_more = keeps_snapshot || (is_worker && has_written);
    if may_see_more && DURABLE_SNAPSHOT.get() != Some(transaction) {
        log_position::inserted()
    } else if has_written {
        last_record_end
    } else {
        Lsn::ZERO
    }
}

fn await_durable(wanted: Lsn, transaction: pg_sys::LocalTransactionId) -> bool {
    if wanted <= durable() {
        return true;
    }
    // Otherwise each partition and each query would wait again while the storage is slow or has no write quorum.
    if TIMED_OUT
        .get()
        .is_some_and(|(at, during)| at == durable() || during == transaction)
    {
        return false;
    }
    log_position::flush(wanted);
    let _waiting = ShownWait::begin(STORAGE_SCAN.number());
    let is_durable = log_position::wait_until(durable, wanted, DURABILITY_WAIT_MAX);
    TIMED_OUT.set((!is_durable).then(|| (durable(), transaction)));
    is_durable
}

fn durable() -> Lsn {
    log_position::durable().max(start_lsn())
}
