//! Keeps a sequence that is copied with its database from repeating values after a crash.
//!
//! A sequence logs 32 values ahead, and `log_cnt` says how many of them are left. The image of a copy has the current value together
//! with that count, so `nextval` would hand out values that no record covers.

use units::{RelationKey, fork};

use crate::binding::pg_sys::{self, ReadBufferMode};
use crate::memory::buffers;
use crate::storage::page::{self, PageBytes};

/// Makes the next `nextval` write a record.
///
/// # Safety
/// It must be a permanent sequence of a database that this transaction has to itself.
pub unsafe fn reset(sequence: RelationKey) {
    // SAFETY: see above. The page is pinned and locked, and after an error the transaction releases both.
    unsafe {
        let buffer = buffers::pin(sequence.fork(fork::MAIN).page(0), ReadBufferMode::RBM_NORMAL);
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_EXCLUSIVE as i32);
        let page = pg_sys::BufferGetPage(buffer).cast::<PageBytes>();
        if page::has_logged_values_left(&*page) {
            buffers::change_and_log(buffer, || page::clear_logged_values(&mut *page));
        }
        pg_sys::UnlockReleaseBuffer(buffer);
    }
}
