//! What PostgreSQL checks before a `COPY FROM`. Its own function cannot be used, because that reads only a file or the client.
//!
//! Source: copy.c (`DoCopy`) of PostgreSQL 15.

use std::ffi::c_int;
use std::ptr::null_mut;

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, CopyStmt, FirstLowInvalidHeapAttributeNumber, Node, Oid, ParseState, Relation};
use crate::server::{errors, lists};
use crate::version::copy;

/// Locks the table if the current user may load it. Also returns the `WHERE` condition, or null.
///
/// # Safety
/// The statement must be a `COPY FROM`, and the parser's state must be new.
pub(super) unsafe fn open_table(parser: *mut ParseState, statement: &CopyStmt) -> (Relation, *mut Node) {
    let lock = pg_sys::RowExclusiveLock as c_int;
    // SAFETY: such a statement names a table, and `CopyGetAttnums` returns a list of integers.
    unsafe {
        let table = pg_sys::table_openrv(statement.relation, lock);
        let item = pg_sys::addRangeTableEntryForRelation(parser, table, lock, null_mut(), false, false);
        let mut condition = statement.whereClause;
        if !condition.is_null() {
            pg_sys::addNSItemToQuery(parser, item, false, true, true);
            condition = plan_condition(parser, table, condition);
        }
        let mut columns = null_mut();
        for column in lists::cells(pg_sys::CopyGetAttnums((*table).rd_att, table, statement.attlist)) {
            let member = column.int_value - FirstLowInvalidHeapAttributeNumber;
            columns = pg_sys::bms_add_member(columns, member);
        }
        copy::require_insert(parser, item, columns);
        if pg_sys::check_enable_rls((*table).rd_id, Oid::INVALID, false)
            == pg_sys::CheckEnableRlsResult::RLS_ENABLED as c_int
        {
            errors::raise(
                PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
                "COPY FROM not supported with row-level security".to_owned(),
                "Import into a temporary table, and INSERT from there.",
            );
        }
        if !(*table).rd_islocaltemp {
            pg_sys::PreventCommandIfReadOnly(c"COPY FROM".as_ptr());
        }
        (table, condition)
    }
}

/// # Safety
/// The table must be open, and the only one that the parser's state knows.
unsafe fn plan_condition(parser: *mut ParseState, table: Relation, raw: *mut Node) -> *mut Node {
    // SAFETY: see above. Each step takes the expression that the previous one returns.
    unsafe {
        let condition = pg_sys::transformExpr(parser, raw, pg_sys::ParseExprKind::EXPR_KIND_COPY_WHERE);
        let condition = pg_sys::coerce_to_boolean(parser, condition, c"WHERE".as_ptr());
        pg_sys::assign_expr_collations(parser, condition);
        let mut used = null_mut();
        pg_sys::pull_varattnos(condition, 1, &raw mut used);
        // Column 0 is the whole row.
        let is_used = |column: c_int| pg_sys::bms_is_member(column - FirstLowInvalidHeapAttributeNumber, used);
        let is_generated = |column: c_int| pg_sys::get_attgenerated((*table).rd_id, column as i16) != 0;
        if (1..=(*(*table).rd_att).natts).any(|column| (is_used(0) || is_used(column)) && is_generated(column)) {
            errors::raise(
                PgSqlErrorCode::ERRCODE_INVALID_COLUMN_REFERENCE,
                "generated columns are not supported in COPY FROM WHERE conditions".to_owned(),
                "Use the expression that generates the column.",
            );
        }
        pg_sys::make_ands_implicit(pg_sys::expression_planner(condition.cast())).cast()
    }
}
