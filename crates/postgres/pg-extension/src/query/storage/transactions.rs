//! What the verdicts of a scan need to know about PostgreSQL's snapshot and transactions.

use pg_scan::page::Page;
use pg_scan::snapshot::{Snapshot, Transactions};
use pg_scan::verdicts::Horizon;

use super::status_pages;
use crate::binding::pg_sys::{self, TransactionId};
use crate::query::settings::{InjectedBug, injected_bug};

pub struct ServerTransactions {
    snapshot: pg_sys::Snapshot,
}

/// Copies the snapshot for a table whose `relfrozenxid` is `oldest`.
///
/// # Safety
/// `snapshot` must be an MVCC snapshot that stays registered while the result is used.
pub unsafe fn describe(snapshot: pg_sys::Snapshot, oldest: TransactionId) -> (Snapshot, ServerTransactions) {
    // SAFETY: the snapshot is valid, and its arrays have the stated lengths under the conditions on which `XidInMVCCSnapshot`
    // reads them. The functions need only a transaction and shared memory.
    unsafe {
        let data = &*snapshot;
        let ids = |array: *mut TransactionId, count: usize| (0..count).map(move |at| (*array.add(at)).into_inner());
        let mut running = Vec::new();
        if !data.takenDuringRecovery {
            running.extend(ids(data.xip, data.xcnt as usize));
        }
        if data.takenDuringRecovery || !data.suboverflowed {
            running.extend(ids(data.subxip, data.subxcnt as usize));
        }
        let own = Some(pg_sys::GetTopTransactionIdIfAny()).filter(|id| *id != pg_sys::InvalidTransactionId);
        let xmax = data.xmax.into_inner();
        let copy = Snapshot {
            horizon: Horizon {
                oldest: oldest.into_inner(),
                xmin: data.xmin.into_inner(),
                // The transaction's own IDs may lie beyond xmax.
                end: own.map_or(xmax, |_| pg_sys::ReadNextFullTransactionId().value as u32),
                trusts_all_visible: !data.takenDuringRecovery,
            },
            xmax,
            running,
            has_overflowed: data.suboverflowed && injected_bug() != InjectedBug::Subtransactions,
            own: own.map(TransactionId::into_inner),
        };
        (copy, ServerTransactions { snapshot })
    }
}

impl Transactions for ServerTransactions {
    fn status_page(&self, number: u32) -> Option<Page> {
        pg_sys::check_for_interrupts();
        // Without the page, the rows are left to PostgreSQL, which reports the error if it needs the page too.
        let page = status_pages::read(number).ok()?;
        Some(match injected_bug() {
            InjectedBug::CommitStatus => page.map(|codes| (codes | codes >> 1) & 0x55),
            _ => page,
        })
    }

    fn was_running(&self, id: u32) -> bool {
        // SAFETY: the snapshot is registered, so `pg_subtrans` is kept from its xmin on.
        unsafe { pg_sys::XidInMVCCSnapshot(id.into(), self.snapshot) }
    }

    fn is_own(&self, id: u32) -> bool {
        // SAFETY: reads the state of this process's transaction, and accepts any ID.
        unsafe { pg_sys::TransactionIdIsCurrentTransactionId(id.into()) }
    }
}
