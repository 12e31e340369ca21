//! Logs the pages of new init forks that their access method has not logged.
//!
//! From PostgreSQL 16 on, `bloom` fills its init fork through generic WAL, which writes no record for an unlogged index. A stock server
//! saves the page at the next checkpoint. The volume would never get it, and the index could not be reset after a crash.

use std::cell::RefCell;
use std::collections::BTreeSet;

use units::{ForkKey, PageKey, fork};

use crate::binding::pg_sys::{self, ReadBufferMode, XactEvent};
use crate::memory::buffers;
use crate::server::log_position;
use crate::server::process_local::ProcessLocal;
use crate::storage::page::{self, PageBytes};

/// The pages that this transaction has added to init forks, to fill them in shared buffers.
static ADDED: ProcessLocal<RefCell<BTreeSet<PageKey>>> = ProcessLocal(RefCell::new(BTreeSet::new()));

/// Notes that a fork has been extended by this zeroed page.
pub fn note(key: &PageKey) {
    if key.fork.fork == fork::INIT && log_position::replayed().is_none() {
        ADDED.with_borrow_mut(|added| added.insert(*key));
    }
}

/// Notes that a fork is removed, as by the abort of a subtransaction.
pub fn forget(fork: ForkKey) {
    ADDED.with_borrow_mut(|added| {
        while let Some(&key) = added.range(fork.page(0)..=fork.page(u32::MAX)).next() {
            added.remove(&key);
        }
    });
}

/// Logs the pages before the commit.
pub fn on_transaction_event(event: XactEvent::Type) {
    if ADDED.with_borrow(BTreeSet::is_empty) {
        return;
    }
    match event {
        XactEvent::XACT_EVENT_PRE_COMMIT | XactEvent::XACT_EVENT_PRE_PREPARE => {
            ADDED.take().into_iter().for_each(log_if_necessary);
        }
        XactEvent::XACT_EVENT_ABORT => ADDED.with_borrow_mut(BTreeSet::clear),
        _ => {}
    }
}

#[inline(never)]
fn log_if_necessary(key: PageKey) {
    // SAFETY: the transaction has created the fork, and has not removed it. An error releases the pin and the lock.
    unsafe {
        let buffer = buffers::pin(key, ReadBufferMode::RBM_NORMAL);
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_EXCLUSIVE as i32);
        if page::lsn(&*pg_sys::BufferGetPage(buffer).cast::<PageBytes>()) < page::LOWEST_REAL_LSN {
            buffers::change_and_log(buffer, || ());
        }
        pg_sys::UnlockReleaseBuffer(buffer);
    }
}
