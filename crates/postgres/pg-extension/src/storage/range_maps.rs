//! Range maps of BRIN indexes, in a database that was copied.
//!
//! `CREATE DATABASE` logs each page of the copy as one whose middle is free (`RelationCopyStorageUsingBuffer`), and nothing
//! but the middle is what a range map has: the log then holds an empty map. Stock PostgreSQL loses the maps in a crash; here
//! every page that is read back comes from the log. So the maps are logged once more, in full, before the copy is committed.
//! Visibility maps fare alike, and do without: they are advice that the next VACUUM gives again. Free space maps are logged anyway
//! when they are written out.

use std::cell::RefCell;

use units::{ForkKey, RelationKey, fork};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, ReadBufferMode};
use crate::memory::buffers;
use crate::server::errors;
use crate::storage::page::{self, PageBytes};
use crate::storage::{copied_sequences, sizes};

/// `BRIN_METAPAGE_BLKNO`.
const META_BLOCK: u32 = 0;

/// What this process's transaction copies.
struct Copies {
    /// The fork that was asked last how long it is: the copy of it is extended next.
    source: Option<ForkKey>,
    /// Permanent relations, each with its copy.
    relations: Vec<(RelationKey, RelationKey)>,
}

thread_local! {
    static COPIES: RefCell<Copies> = const {
        RefCell::new(Copies {
            source: None,
            relations: Vec::new(),
        })
    };
}

/// Notes that PostgreSQL asked how long a fork is, while it creates a database.
pub fn asked(fork: ForkKey) {
    COPIES.with_borrow_mut(|copies| copies.source = Some(fork));
}

/// Notes that a fork of the database that is being created got its blocks.
pub fn extended(copy: ForkKey) {
    if copy.fork != fork::MAIN {
        return;
    }
    COPIES.with_borrow_mut(|copies| {
        let source = copies.source.take();
        // A copy keeps the number of its file (`CreateDatabaseUsingWalLog`).
        let is_source = |source: &ForkKey| {
            source.fork == fork::MAIN && source.relation.relation == copy.relation.relation && *source != copy
        };
        match source.filter(is_source) {
            Some(source) => copies.relations.push((source.relation, copy.relation)),
            None => errors::raise(
                PgSqlErrorCode::ERRCODE_INTERNAL_ERROR,
                format!("cannot determine the source of the copied relation {copy}"),
                "",
            ),
        }
    });
}

/// Forgets what was noted.
pub fn forget() {
    COPIES.with_borrow_mut(|copies| {
        copies.source = None;
        copies.relations = Vec::new();
    });
}

/// Logs the range maps of all BRIN indexes that were copied, and resets the sequences. Called behind the copy, in its transaction: until
/// that ends, nobody can connect to either database.
pub fn log() {
    let relations = COPIES.with_borrow_mut(|copies| std::mem::take(&mut copies.relations));
    for (source, copy) in relations {
        let main = source.fork(fork::MAIN);
        if sizes::get(main).is_some_and(|entry| entry.local) || sizes::is_known_unlogged(main) {
            continue;
        }
        let first = read(source, META_BLOCK);
        if page::is_sequence(&first) {
            // SAFETY: it is permanent, and the new database is not visible yet.
            unsafe { copied_sequences::reset(copy) };
        }
        let last = page::last_range_map(&first);
        for block in 1..=last.unwrap_or(META_BLOCK) {
            let map = read(source, block);
            if page::is_range_map(&map) {
                replace(copy, block, &map);
            }
        }
    }
}

/// A page of a permanent relation.
fn read(relation: RelationKey, block: u32) -> PageBytes {
    // SAFETY: it is pinned, and locked while it is copied.
    unsafe {
        let buffer = pinned(relation, block, ReadBufferMode::RBM_NORMAL);
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let page = *pg_sys::BufferGetPage(buffer).cast::<PageBytes>();
        pg_sys::UnlockReleaseBuffer(buffer);
        page
    }
}

/// Puts a page in a block's place, and logs it. What stands there is not read: once it has left the buffers it would come back as the
/// log has it, without its middle.
fn replace(relation: RelationKey, block: u32, page: &PageBytes) {
    // SAFETY: this mode gives a buffer that is locked exclusively.
    unsafe {
        let buffer = pinned(relation, block, ReadBufferMode::RBM_ZERO_AND_LOCK);
        buffers::change_and_log(buffer, || *pg_sys::BufferGetPage(buffer).cast::<PageBytes>() = *page);
        pg_sys::UnlockReleaseBuffer(buffer);
    }
}

/// The buffer of a block of a permanent relation.
fn pinned(relation: RelationKey, block: u32, mode: ReadBufferMode::Type) -> pg_sys::Buffer {
    // SAFETY: nobody else uses the relation, and it has the blocks that it was copied with. An error of PostgreSQL's releases pin
    // and lock at the transaction's end.
    unsafe { buffers::pin(relation.fork(fork::MAIN).page(block), mode) }
}
