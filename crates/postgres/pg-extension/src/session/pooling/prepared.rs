//! A prepared statement as fields in the shared state: its text, the types of its parameters, and the columns that the client knows.
//!
//! The next backend only parses the text. It takes the statement for one that a change of the catalog has made invalid, so
//! PostgreSQL analyses it at its first use, and refuses it if its columns are others by then.
//!
//! The unnamed statement is not even parsed before a message refers to it.
//!
//! Source: postgres.c (`exec_parse_message`), prepare.c (`PrepareQuery`), plancache.c (`RevalidateCachedQuery`) of PostgreSQL 15.

use std::cell::LazyCell;
use std::ffi::{CStr, CString, c_int};
use std::mem::offset_of;
use std::ptr::null_mut;

use pg_session::{PinReason, fields};

use super::attachment;
use crate::binding::pg_sys::{self, CachedPlanSource, Oid, RawStmt};
use crate::server::errors;
use crate::server::lists;
use crate::version::caches::descriptor_of;
use crate::version::tuples::first_column;

/// Whether `PREPARE` made it, whether it gives rows, and whether backslashes in its literals were plain.
type Flags = [u8; 3];

/// Notes the statement of this name as it is now.
pub(super) fn note(name: &[u8]) {
    let key = CString::new(name).expect("a name ends before its first zero");
    // SAFETY: PostgreSQL's entry and what it points to, which are copied at once.
    let statement = unsafe {
        pg_sys::FetchPreparedStatement(key.as_ptr(), false)
            .as_ref()
            .map(|entry| encode(&*entry.plansource, entry.from_sql))
    };
    attachment::with(|attachment| match statement {
        Some(statement) => attachment.shared_state.keep_statement(name, &statement),
        // The name is in the client's encoding, and has other bytes in the server's.
        None => attachment.shared_state.set_pin(PinReason::Size, true),
    });
}

/// Before `ParseComplete`. Returns whether that answers a message of the client, and not one that the shared state has injected.
#[inline(never)]
pub(super) fn note_parsed() -> bool {
    if let Some(name) =
        attachment::with(|attachment| attachment.shared_state.name_parsed().map(<[u8]>::to_vec)).flatten()
    {
        note(&name);
        return true;
    }
    // SAFETY: PostgreSQL has just saved the unnamed statement, in a transaction. After an injected message it is an empty one.
    unsafe {
        let source = &mut *last_saved();
        if let Some(statement) =
            attachment::with(|attachment| attachment.shared_state.unnamed_to_restore().map(<[u8]>::to_vec)).flatten()
        {
            fill(source, &statement);
            attachment::with(|attachment| attachment.shared_state.note_unnamed_restored());
            return false;
        }
        let statement = encode(source, false);
        attachment::with(|attachment| attachment.shared_state.keep_unnamed(statement));
    }
    true
}

/// The statement that this process has saved last. PostgreSQL exports neither the unnamed statement nor its list of saved ones, but
/// the list is a ring, so its head follows a statement that was just appended.
///
/// # Safety
/// In a transaction, and there must be a saved statement.
unsafe fn last_saved() -> *mut CachedPlanSource {
    thread_local! {
        // SAFETY: the probe is this function's own, and the head is a static variable of PostgreSQL.
        static HEAD: LazyCell<*mut pg_sys::dlist_node> = LazyCell::new(|| unsafe {
            let probe = empty();
            pg_sys::SaveCachedPlan(probe);
            let head = (*probe).node.next;
            pg_sys::DropCachedPlan(probe);
            head
        });
    }
    // SAFETY: see above; every node of the ring but its head is a field of a statement.
    unsafe {
        (*HEAD.with(|head| **head))
            .prev
            .byte_sub(offset_of!(CachedPlanSource, node))
            .cast()
    }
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
/// The descriptor must be null, or outlive the result.
pub(super) unsafe fn column_bytes<'a>(descriptor: pg_sys::TupleDesc) -> &'a [u8] {
    match descriptor.is_null() {
        true => &[],
        // SAFETY: see above.
        false => unsafe { bytes_of(first_column(descriptor), (*descriptor).natts) },
    }
}

/// # Safety
/// The statement must be complete.
unsafe fn encode(source: &CachedPlanSource, from_sql: bool) -> Vec<u8> {
    // SAFETY: see above; an empty statement has no tree.
    unsafe {
        let columns = source.resultDesc;
        let flags: Flags = [from_sql, !columns.is_null(), pg_sys::standard_conforming_strings].map(u8::from);
        let location = source.raw_parse_tree.as_ref().map_or(0, |tree| tree.stmt_location);
        fields::join(&[
            &flags,
            CStr::from_ptr(source.query_string).to_bytes_with_nul(),
            &location.to_le_bytes(),
            bytes_of(source.param_types, source.num_params),
            column_bytes(columns),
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
pub(super) fn restore(name: &[u8], statement: &[u8]) {
    let (name, source) = (CString::new(name).expect("a name ends before its first zero"), empty());
    // SAFETY: a new statement, which PostgreSQL owns afterwards.
    unsafe {
        let from_sql = fill(&mut *source, statement);
        pg_sys::StorePreparedStatement(name.as_ptr(), source, from_sql);
    }
}

/// A new statement without text, in the current memory context.
fn empty() -> *mut CachedPlanSource {
    let options = pg_sys::CURSOR_OPT_PARALLEL_OK as c_int;
    // SAFETY: the calls that PostgreSQL makes for an empty `Parse`.
    unsafe {
        let source = pg_sys::CreateCachedPlan(null_mut(), c"".as_ptr(), pg_sys::CommandTag::CMDTAG_UNKNOWN);
        pg_sys::CompleteCachedPlan(
            source,
            null_mut(),
            null_mut(),
            null_mut(),
            0,
            None,
            null_mut(),
            options,
            true,
        );
        source
    }
}

/// Turns an empty statement into the one that [`encode`] has written, without reading the catalog, which may have changed. Returns
/// whether `PREPARE` made it.
///
/// # Safety
/// The source must be complete and empty.
unsafe fn fill(source: &mut CachedPlanSource, mut statement: &[u8]) -> bool {
    let Some([flags, text, location, types, columns]) = fields::take(&mut statement) else {
        unreachable!("`encode` has written it");
    };
    let [from_sql, has_columns, is_conforming] = [0, 1, 2].map(|at| flags[at] == 1);
    let text = CStr::from_bytes_with_nul(text).expect("`encode` has written it");
    let location = c_int::from_le_bytes(location.as_chunks().0[0]);
    // SAFETY: see above. All that the source points to afterwards is allocated in its own context.
    unsafe {
        let tree = tree_at(parse(text, is_conforming), location, from_sql);
        let is_analysed_at_use = !tree.is_null() && pg_sys::stmt_requires_parse_analysis(tree);
        // A statement that needs no analysis is only wrapped.
        let queries = match tree.is_null() || is_analysed_at_use {
            true => null_mut(),
            false => pg_sys::pg_analyze_and_rewrite_fixedparams(tree, text.as_ptr(), null_mut(), 0, null_mut()),
        };
        if let Some(tree) = tree.as_ref() {
            source.commandTag = pg_sys::CreateCommandTag(tree.stmt);
        }
        let context = std::ptr::replace(&raw mut pg_sys::CurrentMemoryContext, source.context);
        source.raw_parse_tree = pg_sys::copyObjectImpl(tree.cast()).cast();
        source.query_list = pg_sys::copyObjectImpl(queries.cast()).cast();
        source.query_string = pg_sys::pstrdup(text.as_ptr());
        pg_sys::MemoryContextSetIdentifier(source.context, source.query_string);
        source.param_types = pg_sys::palloc(types.len()).cast();
        std::ptr::copy_nonoverlapping(types.as_ptr(), source.param_types.cast(), types.len());
        source.num_params = (types.len() / size_of::<Oid>()) as c_int;
        if has_columns {
            source.resultDesc = descriptor_of(columns);
        }
        source.is_valid = !is_analysed_at_use;
        pg_sys::CurrentMemoryContext = context;
    }
    from_sql
}

/// Parses a text as it was parsed the first time, but without the notices that the client got then.
fn parse(text: &CStr, is_conforming: bool) -> *mut pg_sys::List {
    struct Saved(bool, c_int);
    impl Drop for Saved {
        fn drop(&mut self) {
            // SAFETY: plain variables of this process.
            unsafe { (pg_sys::standard_conforming_strings, pg_sys::client_min_messages) = (self.0, self.1) };
        }
    }
    // SAFETY: the same variables, which are put back also after an error; the parser takes any text.
    unsafe {
        let _saved = Saved(pg_sys::standard_conforming_strings, pg_sys::client_min_messages);
        pg_sys::standard_conforming_strings = is_conforming;
        pg_sys::client_min_messages = pg_sys::PGERROR as c_int;
        pg_sys::pg_parse_query(text.as_ptr())
    }
}

/// The statement that begins at `location`; of a `PREPARE`, the one inside. Null if the text is empty.
///
/// # Safety
/// `trees` must be what the parser gave for the text of a statement that was prepared so.
unsafe fn tree_at(trees: *mut pg_sys::List, location: c_int, from_sql: bool) -> *mut RawStmt {
    // SAFETY: see above.
    unsafe {
        let is_empty = trees.is_null();
        let mut trees = lists::pointers::<RawStmt>(trees).into_iter();
        // Before 18 a statement begins with the blanks and comments that precede it, so an upgrade can increase its location.
        let is_it = |tree: &*mut RawStmt| {
            location <= (**tree).stmt_location
                && (!from_sql || (*(**tree).stmt).type_ == pg_sys::NodeTag::T_PrepareStmt)
        };
        let tree = match trees.find(is_it) {
            Some(tree) => tree,
            None if is_empty => return null_mut(),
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
