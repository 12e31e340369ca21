//! Lists the relations of a database that this process is not connected to, from the pages of its `pg_class`.
//!
//! The volume's own list would also have what a crash has left behind.
//!
//! Source: dbcommands.c (`ScanSourceDatabasePgClass`) of PostgreSQL 15.

use units::{PageKey, RelationKey, fork};

use crate::binding::pg_sys::{self, FormData_pg_class, HeapTupleData, Oid, ReadBufferMode};
use crate::memory::buffers;
use crate::storage::database_directory::DatabaseDirectory;
use crate::storage::page::{self, PageBytes};
use crate::version::relations;

/// `RELKIND_HAS_STORAGE`.
const KINDS_WITH_STORAGE: [u8; 5] = [
    pg_sys::RELKIND_RELATION,
    pg_sys::RELKIND_INDEX,
    pg_sys::RELKIND_SEQUENCE,
    pg_sys::RELKIND_TOASTVALUE,
    pg_sys::RELKIND_MATVIEW,
];

/// A relation that has storage, and is neither shared nor temporary.
pub struct ListedRelation {
    pub key: RelationKey,
    /// Its `relpersistence`.
    pub persistence: u8,
    pub is_sequence: bool,
}

/// The relations in all tablespaces of the database that has this default directory.
///
/// # Safety
/// This transaction must have locked the database, and no process may be connected to it.
pub unsafe fn read(directory: DatabaseDirectory) -> Vec<ListedRelation> {
    let file = relations::mapped_file(&directory.c_path(), pg_sys::RelationRelationId);
    let (pg_class, mut listed) = (directory.relation(file), Vec::new());
    // SAFETY: see above, so `pg_class` keeps its pages. After an error, the transaction releases the snapshot.
    unsafe {
        let snapshot = pg_sys::RegisterSnapshot(pg_sys::GetLatestSnapshot());
        for block in 0..pg_sys::smgrnblocks(relations::handle(pg_class), fork::MAIN.into()) {
            pg_sys::check_for_interrupts();
            let rows = visible_rows(pg_class.fork(fork::MAIN).page(block), snapshot);
            listed.extend(rows.iter().filter_map(|row| describe(directory, row)));
        }
        pg_sys::UnregisterSnapshot(snapshot);
    }
    listed
}

/// # Safety
/// It must be a page of `pg_class` that stays until the end of the transaction, and the snapshot must be registered.
unsafe fn visible_rows(key: PageKey, snapshot: pg_sys::Snapshot) -> Vec<FormData_pg_class> {
    let mut rows = Vec::new();
    // SAFETY: see above. The page is pinned and locked, and after an error the transaction releases both.
    unsafe {
        let buffer = buffers::pin(key, ReadBufferMode::RBM_NORMAL);
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let start = pg_sys::BufferGetPage(buffer);
        // The check of the visibility sets hint bits, so no reference to the page may exist then.
        for (number, bytes) in Vec::from_iter(page::tuples(&*start.cast::<PageBytes>())) {
            let mut tuple = HeapTupleData {
                t_len: bytes.len() as u32,
                t_tableOid: pg_sys::RelationRelationId,
                t_data: start.add(bytes.start).cast(),
                ..HeapTupleData::default()
            };
            pg_sys::ItemPointerSet(&mut tuple.t_self, key.block, number);
            if pg_sys::HeapTupleSatisfiesVisibility(&raw mut tuple, snapshot, buffer) {
                rows.push(pg_sys::GETSTRUCT(&raw mut tuple).cast::<FormData_pg_class>().read());
            }
        }
        pg_sys::UnlockReleaseBuffer(buffer);
    }
    rows
}

fn describe(directory: DatabaseDirectory, row: &FormData_pg_class) -> Option<ListedRelation> {
    let (kind, persistence) = (row.relkind as u8, row.relpersistence as u8);
    if row.relisshared || persistence == pg_sys::RELPERSISTENCE_TEMP || !KINDS_WITH_STORAGE.contains(&kind) {
        return None;
    }
    let mut key = directory.relation(match row.relfilenode {
        Oid::INVALID => relations::mapped_file(&directory.c_path(), row.oid),
        file => file.to_u32(),
    });
    if row.reltablespace != Oid::INVALID {
        key.tablespace = row.reltablespace.to_u32();
    }
    Some(ListedRelation {
        key,
        persistence,
        is_sequence: kind == pg_sys::RELKIND_SEQUENCE,
    })
}
