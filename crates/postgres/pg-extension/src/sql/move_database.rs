//! `ALTER DATABASE … SET TABLESPACE`: its checks and its change of `pg_database`.
//!
//! PostgreSQL would copy the database's files, which hold no pages here. So the library moves the database (`storage/relocation.rs`),
//! and passes the statement on without its option. Other hooks still see it, and PostgreSQL has nothing left to change.
//!
//! Source: dbcommands.c (`AlterDatabase`, `movedb`) of PostgreSQL 15. The errors are PostgreSQL's, because programs look for them.

use std::ffi::c_char;
use std::ptr;

use crate::binding::ErrorReport;
use crate::binding::PgSqlErrorCode::{
    ERRCODE_INVALID_PARAMETER_VALUE, ERRCODE_OBJECT_IN_USE, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
};
use crate::binding::pg_sys::SysCacheIdentifier::DATABASEOID;
use crate::binding::pg_sys::{self, AlterDatabaseStmt, FormData_pg_database, LOCKMODE, ObjectType, Oid, PlannedStmt};
use crate::server::c_string::text;
use crate::server::shared_catalogs::{self, INVALID_DATABASE};
use crate::server::{catalog, lists, process};
use crate::session::pooling::connected;
use crate::storage::database_directory::DatabaseDirectory;
use crate::storage::{relation_list, relocation};
use crate::version::access;

/// Moves the database if the statement asks for that, and returns what PostgreSQL is to execute instead.
///
/// # Safety
/// It must be an `ALTER DATABASE` that PostgreSQL is about to execute.
#[inline(never)]
pub unsafe fn execute(planned: *mut PlannedStmt, is_at_top: bool) -> Option<*mut PlannedStmt> {
    // SAFETY: see above. The copy is in the current memory context, which outlives the execution.
    unsafe {
        let statement = |planned: *mut PlannedStmt| (*planned).utilityStmt.cast::<AlterDatabaseStmt>();
        // PostgreSQL refuses the option beside others, and in a read-only transaction.
        let [option]: [*mut pg_sys::DefElem; 1] = lists::pointers((*statement(planned)).options).try_into().ok()?;
        if text((*option).defname) != "tablespace" || pg_sys::XactReadOnly {
            return None;
        }
        pg_sys::PreventInTransactionBlock(is_at_top, c"ALTER DATABASE SET TABLESPACE".as_ptr());
        move_database((*statement(planned)).dbname, pg_sys::defGetString(option));
        let remainder = pg_sys::copyObjectImpl(planned.cast()).cast();
        (*statement(remainder)).options = ptr::null_mut();
        Some(remainder)
    }
}

/// # Safety
/// Both names must end with zero, and the statement must have its transaction to itself.
unsafe fn move_database(name: *const c_char, tablespace_name: *const c_char) {
    // SAFETY: see above.
    let (row, tablespace) = unsafe { (lock_database(name), usable_tablespace(tablespace_name)) };
    let directory_in = |tablespace: Oid| DatabaseDirectory {
        tablespace: tablespace.to_u32(),
        database: row.oid.to_u32(),
    };
    let (source, target) = (directory_in(row.dattablespace), directory_in(tablespace));

    // The target may exist without relations, and a crash during an earlier move may have left a copy anywhere.
    let mut obsolete = Vec::new();
    shared_catalogs::tablespaces(|row| obsolete.push(directory_in(row.oid)));
    obsolete.retain(|other| *other != source && (other.has_version_file() || (*other == target && other.exists())));
    // PostgreSQL itself reports an invalid database.
    if (source == target && obsolete.is_empty()) || row.datconnlimit == INVALID_DATABASE {
        return;
    }

    connected::require_exclusive_use(row.oid);
    // SAFETY: the database is locked, and no process is connected to it.
    let relations = unsafe { relation_list::read(source) };
    let is_used = |directory: &DatabaseDirectory| relations.iter().any(|relation| directory.contains(relation.key));
    if source != target && is_used(&target) {
        let (name, tablespace) = (text(name), text(tablespace_name));
        let message = format!("some relations of database \"{name}\" are already in tablespace \"{tablespace}\"");
        ErrorReport::new(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE, message, "borealis")
            .set_hint("You must move them back to the database's default tablespace before using this command.")
            .raise();
    }
    obsolete.retain(|directory| !is_used(directory));
    // SAFETY: as above.
    unsafe {
        relocation::prepare(source, &relations, &obsolete);
        if source != target {
            relocation::copy(source, target, &relations);
            set_tablespace(row.oid, tablespace);
        }
    }
}

/// Locks a database that the user may move until the end of the transaction, and returns its row.
///
/// # Safety
/// The name must end with zero, and a transaction must be open.
unsafe fn lock_database(name: *const c_char) -> FormData_pg_database {
    const LOCK: LOCKMODE = pg_sys::AccessExclusiveLock as LOCKMODE;
    // SAFETY: see above. The cache has such rows.
    unsafe {
        loop {
            let database = pg_sys::get_database_oid(name, false);
            if !access::owns_database(database, pg_sys::GetUserId()) {
                pg_sys::aclcheck_error(pg_sys::AclResult::ACLCHECK_NOT_OWNER, ObjectType::OBJECT_DATABASE, name);
            }
            if database == process::database() {
                let message = "cannot change the tablespace of the currently open database".to_owned();
                ErrorReport::new(ERRCODE_OBJECT_IN_USE, message, "borealis").raise();
            }
            pg_sys::LockSharedObject(pg_sys::DatabaseRelationId, database, 0, LOCK);
            // It may have been dropped or renamed during the wait.
            match catalog::row::<FormData_pg_database>(DATABASEOID, database.into()) {
                Some(row) if libc::strcmp(row.datname.data.as_ptr(), name) == 0 => return row,
                _ => pg_sys::UnlockSharedObject(pg_sys::DatabaseRelationId, database, 0, LOCK),
            }
        }
    }
}

/// Looks up a tablespace in which the user may keep a database.
///
/// # Safety
/// The name must end with zero, and a transaction must be open.
unsafe fn usable_tablespace(name: *const c_char) -> Oid {
    // SAFETY: see above.
    unsafe {
        let tablespace = pg_sys::get_tablespace_oid(name, false);
        if !access::may_create_in(tablespace, pg_sys::GetUserId()) {
            pg_sys::aclcheck_error(pg_sys::AclResult::ACLCHECK_NO_PRIV, ObjectType::OBJECT_TABLESPACE, name);
        }
        if tablespace == pg_sys::GLOBALTABLESPACE_OID {
            let message = "pg_global cannot be used as default tablespace".to_owned();
            ErrorReport::new(ERRCODE_INVALID_PARAMETER_VALUE, message, "borealis").raise();
        }
        tablespace
    }
}

/// Updates the database's row. It is read from the table, because the cache may lack what `VACUUM` has written in place.
///
/// # Safety
/// This transaction must have locked the database.
unsafe fn set_tablespace(database: Oid, tablespace: Oid) {
    const LOCK: LOCKMODE = pg_sys::RowExclusiveLock as LOCKMODE;
    /// `InplaceUpdateTupleLock`.
    const ROW_LOCK: LOCKMODE = pg_sys::ExclusiveLock as LOCKMODE;
    // SAFETY: see above, so the scan finds the row. The column is never null.
    unsafe {
        let columns = |row| pg_sys::GETSTRUCT(row).cast::<FormData_pg_database>();
        let table = pg_sys::table_open(pg_sys::DatabaseRelationId, LOCK);
        let scan = pg_sys::systable_beginscan(table, Oid::INVALID, false, ptr::null_mut(), 0, ptr::null_mut());
        let old = std::iter::repeat_with(|| pg_sys::systable_getnext(scan))
            .take_while(|row| !row.is_null())
            .find(|row| (*columns(*row)).oid == database)
            .expect("a locked database has a row");
        pg_sys::LockTuple(table, &raw mut (*old).t_self, ROW_LOCK);
        let new = pg_sys::heap_copytuple(old);
        (*columns(new)).dattablespace = tablespace;
        pg_sys::CatalogTupleUpdate(table, &raw mut (*old).t_self, new);
        pg_sys::UnlockTuple(table, &raw mut (*old).t_self, ROW_LOCK);
        pg_sys::systable_endscan(scan);
        pg_sys::table_close(table, pg_sys::NoLock as LOCKMODE);
        pg_sys::CommandCounterIncrement();
    }
}
