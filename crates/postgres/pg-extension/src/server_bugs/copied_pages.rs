//! Logs the pages again that `CREATE DATABASE` has logged incompletely.
//!
//! It logs each page as one whose middle is free (`RelationCopyStorageUsingBuffer`). But visibility maps, the range maps of BRIN indexes
//! and some pages of old indexes have their contents there, and every page that is read back comes from the log. Free space maps are
//! logged anyway when they are written out.

use units::{PageKey, RelationKey, fork};

use crate::binding::pg_sys::{self, ReadBufferMode};
use crate::memory::buffers;
use crate::storage::database_copy;
use crate::storage::page::{self, Kind, PageBytes};
use crate::version::relations;

/// Takes the permanent relations that this transaction has copied, each with its copy.
pub fn log_in_full(copies: &[(RelationKey, RelationKey)]) {
    for &(source, copy) in copies {
        log_fork(source, copy, fork::VISIBILITY);
        let kind = page::kind(&database_copy::read(source.fork(fork::MAIN).page(0)));
        if !matches!(kind, Kind::Heap | Kind::Btree | Kind::Sequence) {
            log_fork(source, copy, fork::MAIN);
        }
    }
}

fn log_fork(source: RelationKey, copy: RelationKey, fork_number: u8) {
    for block in 0..blocks_count(source, fork_number) {
        pg_sys::check_for_interrupts();
        let page = database_copy::read(source.fork(fork_number).page(block));
        if page::has_bytes_in_hole(&page) {
            replace(copy.fork(fork_number).page(block), &page);
        }
    }
}

fn blocks_count(relation: RelationKey, fork_number: u8) -> u32 {
    let handle = relations::handle(relation);
    // SAFETY: the handle is fresh, and nobody else uses the relation.
    unsafe {
        match pg_sys::smgrexists(handle, fork_number.into()) {
            true => pg_sys::smgrnblocks(handle, fork_number.into()),
            false => 0,
        }
    }
}

/// Puts a page in a block's place, and logs it. What stands there is not read: once it has left the buffers it would come back as the
/// log has it, without its middle.
fn replace(key: PageKey, page: &PageBytes) {
    // SAFETY: nobody else uses the copy, and this mode gives a buffer that is locked exclusively.
    unsafe {
        let buffer = buffers::pin(key, ReadBufferMode::RBM_ZERO_AND_LOCK);
        buffers::change_and_log(buffer, || *pg_sys::BufferGetPage(buffer).cast::<PageBytes>() = *page);
        pg_sys::UnlockReleaseBuffer(buffer);
    }
}
