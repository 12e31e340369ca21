//! A new backend logs a detached session in again. To the session that is no login, so three things differ from one:
//!
//! - Its role and database are found by their OIDs, because they may have been renamed.
//! - Connection limits do not apply, because the session was counted when it began.
//! - A cancel request does not end the connection.
//!
//! Source: postmaster.c (`BackendRun`), postinit.c (`InitPostgres`, `CheckMyDatabase`), miscinit.c (`InitializeSessionUserId`) of
//! PostgreSQL 15.

use std::cell::RefCell;
use std::ffi::{c_char, c_int};

use pg_session::Identity;

use crate::binding::pg_sys::SysCacheIdentifier::{self, AUTHNAME, AUTHOID, DATABASEOID};
use crate::binding::pg_sys::{self, Datum, FormData_pg_authid, FormData_pg_database, NameData, Oid};
use crate::server::{catalog, shared_catalogs};

const UNLIMITED: i32 = -1;

thread_local! {
    /// The catalogs of which this process has changed a cached row.
    static CHANGED: RefCell<Vec<Oid>> = const { RefCell::new(Vec::new()) };
}

/// While the startup message is read: makes room for other names, because PostgreSQL keeps these two pointers afterwards.
pub fn reserve_names() {
    // SAFETY: this process's own `Port`, whose names are texts or null. The copies end with a zero, and live as long as the process.
    unsafe {
        let port = &mut *pg_sys::MyProcPort;
        let has_database = port.database_name.as_ref().is_some_and(|first| *first != 0);
        let database = if has_database {
            port.database_name
        } else {
            port.user_name
        };
        let copy = |name: *mut c_char| {
            let room = pg_sys::MemoryContextAllocZero(pg_sys::TopMemoryContext, size_of::<NameData>());
            libc::strncpy(room.cast(), name, size_of::<NameData>() - 1)
        };
        assert!(!port.user_name.is_null(), "the session has logged in with this message");
        (port.user_name, port.database_name) = (copy(port.user_name), copy(database));
    }
}

/// After the authentication, and before PostgreSQL looks up the names. Returns whether the role is a superuser. If role or database
/// was dropped, its name stays and the login fails.
pub(super) fn begin(identity: Identity) -> bool {
    // SAFETY: in the login's transaction, after `reserve_names`. Each cache has such rows, and can be read without a database.
    unsafe {
        pg_sys::QueryCancelHoldoffCount += 1;
        let (port, mut database) = (pg_sys::MyProcPort, None);
        shared_catalogs::databases(|row| {
            if row.oid.to_u32() == identity.database {
                database = Some((row.oid, row.datname, row.datconnlimit));
            }
        });
        if let Some((oid, name, limit)) = database {
            (*port).database_name.cast::<NameData>().write(name);
            if (0..=pg_sys::CountDBConnections(oid)).contains(&limit) {
                change_cached(DATABASEOID, oid.into(), |row: &mut FormData_pg_database| {
                    row.datconnlimit = UNLIMITED
                });
            }
        }
        let Some(role) = catalog::row::<FormData_pg_authid>(AUTHOID, identity.role.into()) else {
            return false;
        };
        (*port).user_name.cast::<NameData>().write(role.rolname);
        if role.rolconnlimit != UNLIMITED {
            change_cached(AUTHNAME, (*port).user_name.into(), |row: &mut FormData_pg_authid| {
                row.rolconnlimit = UNLIMITED
            });
        }
        role.rolsuper
    }
}

/// Once the session is restored, and before any statement could write a changed row back to its catalog.
pub(super) fn end() {
    // SAFETY: the caches read their rows again when they need them; `begin` has raised the count.
    unsafe {
        CHANGED
            .take()
            .into_iter()
            .for_each(|catalog| pg_sys::CatalogCacheFlushCatalog(catalog));
        pg_sys::QueryCancelHoldoffCount -= 1;
    }
}

/// Changes this process's copy of a row.
///
/// # Safety
/// In a transaction; `Row` must be what the cache's rows begin with.
unsafe fn change_cached<Row>(cache: SysCacheIdentifier::Type, key: Datum, change: impl FnOnce(&mut Row)) {
    // SAFETY: see above; the row is held until it is released.
    unsafe {
        let tuple = pg_sys::SearchSysCache1(cache as c_int, key);
        if !tuple.is_null() {
            CHANGED.with_borrow_mut(|changed| changed.push((*tuple).t_tableOid));
            change(&mut *pg_sys::GETSTRUCT(tuple).cast());
            pg_sys::ReleaseSysCache(tuple);
        }
    }
}
