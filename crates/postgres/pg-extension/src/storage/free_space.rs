//! Free space maps, logged page by page as they are written out.
//!
//! PostgreSQL logs no change of a free space map: its file has the map, and after a crash redo does again what VACUUM noted. Here
//! only the volume outlives a writer, so a page of the map is logged whole when it leaves the buffers: to make room, at a
//! checkpoint, and when a VACUUM is done. Whatever else changes a map is found again by the next VACUUM; but that skips pages on
//! which there is nothing to do, and what an earlier one freed there would be lost for good.
//!
//! Such a page has one byte for each of 4069 heap pages, most of them like their neighbours: compressed it is some hundred bytes,
//! once a checkpoint, for 32 MiB of rows.
//!
//! Invariants:
//! - Nothing is logged where that is forbidden: in recovery, in a critical section, during the last checkpoint of a server that
//!   shuts down. The page then stays in the overlay.
//! - Reading writes such pages out, too, and must go on without a write quorum. So a record raises nobody's last-written LSN: a page
//!   leaves the overlay once the volume has its record, and a backend that reads it then asks for all that is durable
//!   (`storage_manager::read_from_volume`).
//! - A relation may be dropped between the look at its page and the record; the catalog ignores a map without a relation.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::c_int;

use units::{ForkKey, PageKey, RelationKey, fork};

use crate::binding::pg_sys::{self, ForkNumber, XactEvent};
use crate::server::process_local::ProcessLocal;
use crate::server::{log_position, process};
use crate::storage::overlay_partition::Keep;
use crate::storage::overlay_retention::until;
use crate::storage::page::PageBytes;
use crate::storage::{last_written, overlay_space};
use crate::version::relations;

/// `SizeOfPageHeaderData`.
const HEADER_BYTES: usize = 24;

/// What this process's VACUUM looks at: the relation, its indexes, a few catalogs.
static VACUUMED: ProcessLocal<RefCell<BTreeSet<RelationKey>>> = ProcessLocal(RefCell::new(BTreeSet::new()));

/// Until when a page of a free space map has to stay that says nothing yet; `None` if it is none. It needs no record: what it begins
/// as is what PostgreSQL makes of zeros, too (`fsm_readbuf`), and the volume gives zeros once it may be read.
pub fn blank(key: &PageKey, page: &PageBytes) -> Option<Keep> {
    let is_blank = key.fork.fork == fork::FREE_SPACE && page[HEADER_BYTES..].iter().all(|byte| *byte == 0);
    is_blank.then(|| until(last_written::needed(key).raw()))
}

/// Logs the page if it is one of a free space map. Until when it has to stay in the overlay; `None` if it was not logged.
pub fn log(key: &PageKey, page: &PageBytes) -> Option<Keep> {
    if key.fork.fork != fork::FREE_SPACE || !may_log() {
        return None;
    }
    let mut locator = relations::locator(key.fork.relation);
    // Logging sets the LSN of what it is given. The page in the buffer keeps its own, and so does the one in the overlay.
    let mut image = *page;
    let _compressed = Compressed::begin();
    // SAFETY: log may be inserted; the page is a whole one of ours. It is no standard page: its middle is in use.
    let end = unsafe {
        let image = image.as_mut_ptr().cast();
        pg_sys::log_newpage(&raw mut locator, ForkNumber::FSM_FORKNUM, key.block, image, false)
    };
    Some(until(end))
}

/// Whether this process may insert log now. Once the checkpointer is asked to shut down, any record but its own ends the server in
/// a panic (`CreateCheckPoint`), and walsenders still run then.
fn may_log() -> bool {
    // SAFETY: plain variables of this process, and a look at shared memory.
    unsafe {
        !overlay_space::is_critical()
            && !process::is_walsender()
            && !process::is_shutting_down()
            && pg_sys::XLogInsertAllowed()
    }
}

/// While this lives, this process compresses the images that it logs, whatever `wal_compression` says.
struct Compressed {
    before: c_int,
}

impl Compressed {
    fn begin() -> Compressed {
        // SAFETY: a plain variable of this process.
        unsafe {
            let before = pg_sys::wal_compression;
            pg_sys::wal_compression = pg_sys::WalCompression::WAL_COMPRESSION_PGLZ as c_int;
            Compressed { before }
        }
    }
}

impl Drop for Compressed {
    fn drop(&mut self) {
        // SAFETY: as above.
        unsafe { pg_sys::wal_compression = self.before };
    }
}

/// Notes that PostgreSQL asked how long a fork is: a VACUUM asks that of all that it works on.
pub fn asked(fork: ForkKey) {
    // SAFETY: this process's own entry, whose flags only it changes. Auxiliary processes have one, too, and the postmaster none.
    let is_vacuum = unsafe {
        let process = pg_sys::MyProc;
        !process.is_null() && u32::from((*process).statusFlags) & pg_sys::PROC_IN_VACUUM != 0
    };
    if is_vacuum && fork.fork == fork::MAIN {
        VACUUMED.with_borrow_mut(|relations| relations.insert(fork.relation));
    }
}

/// Logs the free space maps of vacuumed relations before the commit.
pub fn on_transaction_event(event: XactEvent::Type) {
    match event {
        XactEvent::XACT_EVENT_PRE_COMMIT if !VACUUMED.with_borrow(BTreeSet::is_empty) => {
            VACUUMED.take().into_iter().for_each(write_out);
            // Its commit alone would wait for the next round of the log writer.
            log_position::flush(log_position::inserted());
        }
        XactEvent::XACT_EVENT_ABORT => VACUUMED.with_borrow_mut(BTreeSet::clear),
        _ => {}
    }
}

/// Writes the pages of the relation's free space map that changed since they were written last, and thereby logs them.
#[inline(never)]
fn write_out(relation: RelationKey) {
    let (locator, map) = (relations::locator(relation), ForkNumber::FSM_FORKNUM);
    // SAFETY: the transaction still holds its locks, so the relation stays. A buffer is pinned if `ReadRecentBuffer` says so, and
    // locked as `FlushOneBuffer` wants it, which does nothing to one that is clean. An error releases both.
    unsafe {
        let manager = relations::handle(relation);
        if !pg_sys::smgrexists(manager, map) {
            return;
        }
        for block in 0..pg_sys::smgrnblocks(manager, map) {
            let buffer = pg_sys::PrefetchSharedBuffer(manager, map, block).recent_buffer;
            if buffer != pg_sys::InvalidBuffer as i32 && pg_sys::ReadRecentBuffer(locator, map, block, buffer) {
                pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
                pg_sys::FlushOneBuffer(buffer);
                pg_sys::UnlockReleaseBuffer(buffer);
            }
        }
    }
}
