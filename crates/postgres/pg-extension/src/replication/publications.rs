//! A member of `rds_superuser` may create a publication `FOR ALL TABLES`, as in Aurora.
//!
//! PostgreSQL reserves that for superusers. So it creates an empty publication with the user's own privileges, which is then widened.
//!
//! Source: publicationcmds.c (`CreatePublication`) of PostgreSQL 15.

use std::ffi::{c_char, c_int};

use crate::binding::pg_sys::{self, CreatePublicationStmt, Datum, PlannedStmt, SysCacheIdentifier};
use crate::sql::protected_roles;

/// If the user needs it: the statement for an empty publication, and the name for [`widen`].
///
/// # Safety
/// It must be a `CREATE PUBLICATION` that PostgreSQL is about to execute.
pub unsafe fn narrow(planned: *mut PlannedStmt) -> Option<(*mut PlannedStmt, *const c_char)> {
    // SAFETY: see above. The copy is in the current memory context, which outlives the execution.
    unsafe {
        let statement = |planned: *mut PlannedStmt| (*planned).utilityStmt.cast::<CreatePublicationStmt>();
        ((*statement(planned)).for_all_tables && protected_roles::is_master_user()).then(|| {
            let copy = pg_sys::copyObjectImpl(planned.cast()).cast();
            (*statement(copy)).for_all_tables = false;
            (copy, (*statement(copy)).pubname.cast_const())
        })
    }
}

/// Makes the publication one for all tables.
///
/// # Safety
/// This transaction must have just created it.
pub unsafe fn widen(name: *const c_char) {
    const LOCK: pg_sys::LOCKMODE = pg_sys::RowExclusiveLock as pg_sys::LOCKMODE;
    // SAFETY: see above. The lookup of the OID raises an error unless the row exists, and the column is never null.
    unsafe {
        let (key, none) = (Datum::from(pg_sys::get_publication_oid(name, false)), Datum::null());
        let catalog = pg_sys::table_open(pg_sys::PublicationRelationId, LOCK);
        let row = pg_sys::SearchSysCacheCopy(SysCacheIdentifier::PUBLICATIONOID as c_int, key, none, none, none);
        (*pg_sys::GETSTRUCT(row).cast::<pg_sys::FormData_pg_publication>()).puballtables = true;
        pg_sys::CatalogTupleUpdate(catalog, &raw mut (*row).t_self, row);
        pg_sys::table_close(catalog, LOCK);
        pg_sys::CacheInvalidateRelcacheAll();
        pg_sys::CommandCounterIncrement();
    }
}
