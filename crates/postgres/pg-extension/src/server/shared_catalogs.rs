//! Rows of shared catalogs, also for a process that has no database.

use crate::binding::pg_sys::{self, Oid};

/// `DATCONNLIMIT_INVALID_DB` (pg_database.h): what is left of a database that was not dropped to the end.
pub const INVALID_DATABASE: i32 = -2;

const SHARED_LABELS: u32 = 3592;

/// The beginning of a row of `pg_shseclabel` (pg_shseclabel.h).
#[repr(C)]
pub struct SharedLabel {
    /// What has the label.
    pub object: Oid,
    /// The catalog that it stands in.
    pub class: Oid,
}

/// Shows every label of something shared.
pub fn labels(see: impl FnMut(&SharedLabel)) {
    scan(SHARED_LABELS, see);
}

/// Shows every database that is one.
pub fn databases(mut see: impl FnMut(&pg_sys::FormData_pg_database)) {
    scan(
        pg_sys::DatabaseRelationId.to_u32(),
        |row: &pg_sys::FormData_pg_database| {
            if row.datconnlimit != INVALID_DATABASE {
                see(row);
            }
        },
    );
}

/// Shows every role.
pub fn roles(see: impl FnMut(&pg_sys::FormData_pg_authid)) {
    scan(pg_sys::AuthIdRelationId.to_u32(), see);
}

/// Shows every tablespace. Only this one needs a connection to a database.
pub fn tablespaces(see: impl FnMut(&pg_sys::FormData_pg_tablespace)) {
    scan(pg_sys::TableSpaceRelationId.to_u32(), see);
}

/// Shows every row of a shared catalog.
fn scan<Row>(catalog: u32, mut see: impl FnMut(&Row)) {
    // SAFETY: in a transaction. A process that has no database may read those shared catalogs only that PostgreSQL knows by heart
    // (relcache.c). All callers give the type of the columns that its rows begin with. A row stays where it is until the
    // next one is asked for.
    unsafe {
        let relation = pg_sys::table_open(Oid::from_u32(catalog), pg_sys::AccessShareLock as pg_sys::LOCKMODE);
        let scan = pg_sys::systable_beginscan(
            relation,
            pg_sys::InvalidOid,
            false,
            std::ptr::null_mut(),
            0,
            std::ptr::null_mut(),
        );
        loop {
            let row = pg_sys::systable_getnext(scan);
            if row.is_null() {
                break;
            }
            let content = (*row).t_data;
            see(&*content.byte_add(usize::from((*content).t_hoff)).cast::<Row>());
        }
        pg_sys::systable_endscan(scan);
        pg_sys::table_close(relation, pg_sys::AccessShareLock as pg_sys::LOCKMODE);
    }
}
