//! The privileges of `COPY FROM`. From 16 on they are recorded apart from the range table.

use crate::binding::pg_sys::{self, Bitmapset, ParseNamespaceItem, ParseState};

/// Raises an error unless the current user may insert into these columns of the table, and read those that the parser has seen.
///
/// # Safety
/// The table must be the only one in the parser's state.
pub unsafe fn require_insert(parser: *mut ParseState, table: *mut ParseNamespaceItem, columns: *mut Bitmapset) {
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_16))]
        let required = &mut *(*table).p_rte;
        #[cfg(since_16)]
        let required = &mut *(*table).p_perminfo;
        let reading = if required.selectedCols.is_null() {
            0
        } else {
            pg_sys::ACL_SELECT
        };
        required.requiredPerms = (pg_sys::ACL_INSERT | reading) as pg_sys::AclMode;
        required.insertedCols = columns;
        #[cfg(not(since_16))]
        pg_sys::ExecCheckRTPerms((*parser).p_rtable, true);
        #[cfg(since_16)]
        pg_sys::ExecCheckPermissions((*parser).p_rtable, (*parser).p_rteperminfos, true);
    }
}
