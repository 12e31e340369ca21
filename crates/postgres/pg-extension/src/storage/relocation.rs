//! Moves the relations of a database to another tablespace, through the WAL.
//!
//! Each relation is copied as by `ALTER TABLE … SET TABLESPACE`, and keeps its file number. The commit removes the source, and an abort
//! removes the copy. A crash can leave either of them unused, and the next move of that database removes it.
//!
//! Invariants:
//! - From [`prepare`] to the end of the transaction, no shared buffer has a page of the database.
//! - The source is removed only behind the commit record, while the database is still locked.

use std::cell::Cell;
use std::ffi::{c_char, c_int};

use units::{RelationKey, fork};

use crate::binding::pg_sys::{self, ForkNumber, ProcSignalBarrierType, XactEvent};
use crate::server::log_position;
use crate::server::process_local::ProcessLocal;
use crate::session::commit_guard;
use crate::storage::database_directory::DatabaseDirectory;
use crate::storage::relation_list::ListedRelation;
use crate::storage::{broker_client, copied_sequences};
use crate::version::relations;

/// The source and the target of this transaction's move.
static MOVE: ProcessLocal<Cell<Option<(DatabaseDirectory, DatabaseDirectory)>>> = ProcessLocal(Cell::new(None));

/// Evicts the database from the shared buffers, and removes directories that hold none of its `relations`.
///
/// # Safety
/// This transaction must have locked the database, and no process may be connected to it.
pub unsafe fn prepare(source: DatabaseDirectory, relations: &[ListedRelation], obsolete: &[DatabaseDirectory]) {
    const CHECKPOINT: u32 = pg_sys::CHECKPOINT_IMMEDIATE | pg_sys::CHECKPOINT_FORCE | pg_sys::CHECKPOINT_WAIT;
    // SAFETY: see above, so nothing dirties a buffer after the flush.
    unsafe {
        for relation in relations {
            if relation.is_sequence && relation.persistence == pg_sys::RELPERSISTENCE_PERMANENT {
                copied_sequences::reset(relation.key);
            }
        }
        pg_sys::FlushDatabaseBuffers(source.database.into());
        pg_sys::DropDatabaseBuffers(source.database.into());
        // A checkpoint unlinks the files of dropped relations. Later, a copy could have the name of one.
        pg_sys::RequestCheckpoint(CHECKPOINT as c_int);
        // No process may write to a removed file of an unlogged relation if the database returns here.
        let barrier = pg_sys::EmitProcSignalBarrier(ProcSignalBarrierType::PROCSIGNAL_BARRIER_SMGRRELEASE);
        pg_sys::WaitForProcSignalBarrier(barrier);
    }
    for directory in obsolete {
        directory.remove();
    }
}

/// Copies those `relations` that are in `source`.
///
/// # Safety
/// This transaction must have called [`prepare`], and none of the relations may be in `target`.
pub unsafe fn copy(source: DatabaseDirectory, target: DatabaseDirectory, relations: &[ListedRelation]) {
    target.create();
    MOVE.set(Some((source, target)));

    // The volume reports the sizes of an earlier copy until it has the record that removed it.
    let created = log_position::inserted();
    log_position::flush(created);
    broker_client::fork_blocks(target.relation(0).fork(fork::MAIN), created);
    target.forget();

    let paths = [source.c_path(), target.c_path()];
    let [from, to] = paths.each_ref().map(|path| path.as_ptr().cast_mut());
    // SAFETY: see above. PostgreSQL only reads the paths.
    unsafe {
        for relation in relations.iter().filter(|relation| source.contains(relation.key)) {
            copy_relation(relation, target.relation(relation.key.relation));
        }
        // The relation map is last, so that it never leads to an incomplete `pg_class`.
        pg_sys::RelationMapCopy(target.database.into(), target.tablespace.into(), from, to);
        pg_sys::ForceSyncCommit();
    }
}

/// Copies all forks, like `heapam_relation_copy_data`.
///
/// # Safety
/// The relation must have no dirty buffer, and nothing else may use it or its copy.
unsafe fn copy_relation(relation: &ListedRelation, copy: RelationKey) {
    let (locator, persistence) = (relations::locator(copy), relation.persistence as c_char);
    // SAFETY: see above. No invalidation is processed, so both handles last until they are closed.
    unsafe {
        let to = pg_sys::RelationCreateStorage(locator, persistence, false);
        let from = relations::handle(relation.key);
        pg_sys::RelationCopyStorage(from, to, ForkNumber::MAIN_FORKNUM, persistence);
        for fork in (ForkNumber::FSM_FORKNUM..=ForkNumber::INIT_FORKNUM).filter(|fork| pg_sys::smgrexists(from, *fork))
        {
            pg_sys::smgrcreate(to, fork, false);
            if relation.persistence == pg_sys::RELPERSISTENCE_PERMANENT || fork == ForkNumber::INIT_FORKNUM {
                pg_sys::log_smgrcreate(&raw const locator, fork);
            }
            pg_sys::RelationCopyStorage(from, to, fork, persistence);
        }
        pg_sys::smgrclose(from);
        pg_sys::smgrclose(to);
    }
}

/// Removes the source after the commit, or the copy after an abort. It runs while the commit guard still holds signals back.
pub fn on_transaction_event(event: XactEvent::Type) {
    let Some((source, target)) = MOVE.get() else { return };
    match event {
        XactEvent::XACT_EVENT_COMMIT => {
            MOVE.set(None);
            commit_guard::await_quorum(source.remove());
        }
        XactEvent::XACT_EVENT_ABORT => {
            MOVE.set(None);
            log_position::flush(target.remove());
        }
        _ => {}
    }
}
