//! A prepared statement as fields on the slate: its text, the types of its parameters, and the columns that the client knows.
//!
//! The next backend only parses the text. It takes the statement for one that a change of the catalog has made invalid, so
//! PostgreSQL analyses it at its first use, and refuses it if its columns are others by then.
//!
//! Source: postgres.c (`exec_parse_message`), prepare.c (`PrepareQuery`), plancache.c (`RevalidateCachedQuery`) of PostgreSQL 15.

use std::ffi::{CStr, CString, c_int};
use std::ptr::null_mut;

use pgrx::pg_sys::{self, CachedPlanSource, FormData_pg_attribute, Oid, RawStmt};
use slate::{Tie, fields};

use super::loan;
use crate::errors;

/// Whether `PREPARE` made it, whether it gives rows, and whether backslashes in its literals were plain.
type Flags = [u8; 3];

/// Notes the statement of this name as it is now.
pub(super) fn note(name: &[u8]) {
    let key = CString::new(name).expect("a name ends before its first zero");
    // SAFETY: PostgreSQL's entry and what it points to, which are copied at once.
    let statement = unsafe {
        pg_sys::FetchPreparedStatement(key.as_ptr(), false)
            .as_ref()
            .map(|entry| encode(entry))
    };
    loan::with(|loan| match statement {
        Some(statement) => loan.slate.keep_statement(name, &statement),
        // The name is in the client's encoding, and has other bytes in the server's.
        None => loan.slate.set_tie(Tie::Size, true),
    });
}

/// # Safety
/// `count` values without pointers must stand there, or none.
unsafe fn bytes_of<'a, T>(first: *const T, count: c_int) -> &'a [u8] {
    match count {
        0 => &[],
        // SAFETY: see above.
        _ => unsafe { std::slice::from_raw_parts(first.cast(), count as usize * size_of::<T>()) },
    }
}

/// # Safety
/// The entry must be one of PostgreSQL's table.
unsafe fn encode(entry: &pg_sys::PreparedStatement) -> Vec<u8> {
    // SAFETY: see above; an empty statement has no tree.
    unsafe {
        let source = &*entry.plansource;
        let columns = source.resultDesc;
        let flags: Flags = [entry.from_sql, !columns.is_null(), pg_sys::standard_conforming_strings].map(u8::from);
        let location = source.raw_parse_tree.as_ref().map_or(0, |tree| tree.stmt_location);
        fields::join(&[
            &flags,
            CStr::from_ptr(source.query_string).to_bytes_with_nul(),
            &location.to_le_bytes(),
            bytes_of(source.param_types, source.num_params),
            if columns.is_null() {
                &[]
            } else {
                bytes_of((*columns).attrs.as_ptr(), (*columns).natts)
            },
        ])
    }
}

/// The backend has no statement of this name any more.
pub(super) fn discard(name: &[u8]) {
    let name = CString::new(name).expect("a name ends before its first zero");
    // SAFETY: a text; it is no error if there is none.
    unsafe { pg_sys::DropPreparedStatement(name.as_ptr(), false) };
}

/// In a transaction, whose memory takes what PostgreSQL does not keep.
pub(super) fn restore(name: &[u8], mut statement: &[u8]) {
    let Some(
        [
            &[from_sql, has_columns, is_conforming],
            text,
            &[a, b, c, d],
            types,
            columns,
        ],
    ) = fields::take(&mut statement)
    else {
        unreachable!("`encode` has written it");
    };
    let name = CString::new(name).expect("a name ends before its first zero");
    let mut types: Vec<Oid> = types
        .as_chunks()
        .0
        .iter()
        .map(|four| u32::from_ne_bytes(*four).into())
        .collect();
    let (text, count) = (text.as_ptr().cast(), types.len() as c_int);
    // SAFETY: the calls that PostgreSQL makes for a new statement, but for the analysis of one that it analyses again by itself. An
    // error ends the process, so the setting need not be put back then.
    unsafe {
        let own = pg_sys::standard_conforming_strings;
        pg_sys::standard_conforming_strings = is_conforming == 1;
        let tree = tree_at(
            pg_sys::pg_parse_query(text),
            c_int::from_le_bytes([a, b, c, d]),
            from_sql == 1,
        );
        pg_sys::standard_conforming_strings = own;
        let tag = tree.as_ref().map_or(pg_sys::CommandTag::CMDTAG_UNKNOWN, |tree| {
            pg_sys::CreateCommandTag(tree.stmt)
        });
        let source = pg_sys::CreateCachedPlan(tree, text, tag);
        let is_analysed_at_use = !tree.is_null() && pg_sys::stmt_requires_parse_analysis(tree);
        // Without a query it has no columns yet. One that needs no analysis is only wrapped.
        let queries = match tree.is_null() || is_analysed_at_use {
            true => null_mut(),
            false => pg_sys::pg_analyze_and_rewrite_fixedparams(tree, text, types.as_ptr(), count, null_mut()),
        };
        let options = pg_sys::CURSOR_OPT_PARALLEL_OK as c_int;
        pg_sys::CompleteCachedPlan(
            source,
            null_mut(),
            null_mut(),
            types.as_mut_ptr(),
            count,
            None,
            null_mut(),
            options,
            true,
        );
        complete(&mut *source, queries, (has_columns == 1).then_some(columns));
        (*source).is_valid = !is_analysed_at_use;
        pg_sys::StorePreparedStatement(name.as_ptr(), source, from_sql == 1);
    }
}

/// The statement that begins at `location`; of a `PREPARE`, the one inside. Null if the text is empty.
///
/// # Safety
/// `trees` must be what the parser gave for the text of a statement that was prepared so.
unsafe fn tree_at(trees: *mut pg_sys::List, location: c_int, from_sql: bool) -> *mut RawStmt {
    // SAFETY: see above.
    unsafe {
        let count = trees.as_ref().map_or(0, |trees| trees.length as usize);
        let mut trees = (0..count).map(|at| (*(*trees).elements.add(at)).ptr_value.cast::<RawStmt>());
        let is_it = |tree: &*mut RawStmt| {
            (**tree).stmt_location == location
                && (!from_sql || (*(**tree).stmt).type_ == pg_sys::NodeTag::T_PrepareStmt)
        };
        let tree = match trees.find(is_it) {
            Some(tree) => tree,
            None if count == 0 => return null_mut(),
            None => errors::die(
                "a prepared statement is not found in its text".to_owned(),
                "Connect again.",
            ),
        };
        if from_sql {
            (*tree).stmt = (*(*tree).stmt.cast::<pg_sys::PrepareStmt>()).query;
        }
        tree
    }
}

/// Gives a statement what PostgreSQL would take from the catalog, which may have changed.
///
/// # Safety
/// The source must be complete, and `columns` what `encode` wrote.
unsafe fn complete(source: &mut CachedPlanSource, queries: *mut pg_sys::List, columns: Option<&[u8]>) {
    // SAFETY: see above; both are allocated where the source lives.
    unsafe {
        let context = std::ptr::replace(&raw mut pg_sys::CurrentMemoryContext, source.context);
        source.query_list = pg_sys::copyObjectImpl(queries.cast()).cast();
        if let Some(columns) = columns {
            let count = columns.len() / size_of::<FormData_pg_attribute>();
            source.resultDesc = pg_sys::CreateTemplateTupleDesc(count as c_int);
            let first = (*source.resultDesc).attrs.as_mut_ptr();
            std::ptr::copy_nonoverlapping(columns.as_ptr(), first.cast(), columns.len());
        }
        pg_sys::CurrentMemoryContext = context;
    }
}
