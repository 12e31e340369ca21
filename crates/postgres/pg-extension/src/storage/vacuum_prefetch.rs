//! Prefetches the heap pages of a `VACUUM`, which PostgreSQL itself does from 18 on.

use std::cell::Cell;

use pg_version::Major;
use units::{PageKey, fork};

use crate::binding::pg_sys::{self, ForkNumber, SMgrRelation};
use crate::storage::page::PageBytes;
use crate::storage::vacuum_order::{self, BLOCKS_PER_MAP_PAGE, Pass};
use crate::version::current::MAJOR;

thread_local! {
    /// The page that was read last, and the last block of its fork that was prefetched.
    static PROGRESS: Cell<Option<(PageKey, u32)>> = const { Cell::new(None) };
}

/// This process is about to wait for a page of a fork with so many blocks.
pub fn before_read(relation: SMgrRelation, key: PageKey, blocks_count: u32) {
    let Some(pass) = current_pass().filter(|_| key.fork.fork == fork::MAIN) else {
        return;
    };
    let Some(map) = map_page(relation, key.block / BLOCKS_PER_MAP_PAGE) else {
        return;
    };
    let progress = PROGRESS
        .get()
        .filter(|(last, _)| last.fork == key.fork && last.block < key.block);
    let mut through = progress.map_or(key.block, |(_, through)| through);
    // SAFETY: a plain setting of this process.
    let distance = unsafe { pg_sys::maintenance_io_concurrency };
    for block in vacuum_order::blocks_after(&map, pass, key.block, blocks_count).take(distance as usize) {
        if through < block {
            through = block;
            // SAFETY: the handle is PostgreSQL's. A prefetch starts no I/O on a buffer, so it may happen during one.
            unsafe { pg_sys::PrefetchSharedBuffer(relation, ForkNumber::MAIN_FORKNUM, block) };
        }
    }
    PROGRESS.set(Some((key, through)));
}

/// The pass that this process reports in `pg_stat_progress_vacuum`.
fn current_pass() -> Option<Pass> {
    // SAFETY: only this process writes its own entry.
    let status = unsafe { pg_sys::MyBEEntry.as_ref() }.filter(|_| MAJOR < Major::V18)?;
    if status.st_progress_command != pg_sys::ProgressCommandType::PROGRESS_COMMAND_VACUUM {
        return None;
    }
    match u32::try_from(status.st_progress_param[pg_sys::PROGRESS_VACUUM_PHASE as usize]) {
        Ok(pg_sys::PROGRESS_VACUUM_PHASE_SCAN_HEAP) => Some(Pass::Scan),
        Ok(pg_sys::PROGRESS_VACUUM_PHASE_VACUUM_HEAP) => Some(Pass::Removal),
        _ => None,
    }
}

/// A copy of a page of the visibility map, if it is in a buffer. No buffer can be read in the middle of another read.
fn map_page(relation: SMgrRelation, block: u32) -> Option<PageBytes> {
    // SAFETY: a buffer's memory is always mapped. The scan has this one pinned, and a torn or foreign page only misleads the prefetch.
    unsafe {
        let buffer = pg_sys::PrefetchSharedBuffer(relation, ForkNumber::VISIBILITYMAP_FORKNUM, block).recent_buffer;
        (0 < buffer).then(|| pg_sys::BufferGetPage(buffer).cast::<PageBytes>().read())
    }
}
