//! Follows which relations `CREATE DATABASE` copies, because some of their pages need more than the images that it logs.

use std::cell::RefCell;

use units::{ForkKey, PageKey, RelationKey, fork};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, ReadBufferMode};
use crate::memory::buffers;
use crate::server::errors;
use crate::storage::page::{self, PageBytes};
use crate::storage::{copied_sequences, sizes};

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

/// Resets the copied sequences, and returns the permanent relations, each with its copy. Called behind the copy, in its transaction: until
/// that ends, nobody can connect to either database.
pub fn finish() -> Vec<(RelationKey, RelationKey)> {
    let mut relations = COPIES.with_borrow_mut(|copies| std::mem::take(&mut copies.relations));
    relations.retain(|(source, _)| {
        let main = source.fork(fork::MAIN);
        !sizes::get(main).is_some_and(|entry| entry.local) && !sizes::is_known_unlogged(main)
    });
    for (source, copy) in &relations {
        if page::is_sequence(&read(source.fork(fork::MAIN).page(0))) {
            // SAFETY: it is permanent, and the new database is not visible yet.
            unsafe { copied_sequences::reset(*copy) };
        }
    }
    relations
}

/// A page of one of the relations that [`finish`] returns.
pub fn read(key: PageKey) -> PageBytes {
    // SAFETY: nobody else uses the relation, and the page is locked while it is copied. After an error the transaction releases it.
    unsafe {
        let buffer = buffers::pin(key, ReadBufferMode::RBM_NORMAL);
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let page = *pg_sys::BufferGetPage(buffer).cast::<PageBytes>();
        pg_sys::UnlockReleaseBuffer(buffer);
        page
    }
}
