//! Executes an import's `COPY FROM STDIN` with the file that the model gateway sends.
//!
//! Invariant: the statement succeeds only if `COPY` has consumed every byte, and the gateway has confirmed the end of the file.

use std::cell::RefCell;
use std::ffi::{c_char, c_int, c_void};
use std::ptr::null;

use service_messages::s3::{self, Encoding};
use service_messages::{Failure, Request};

use crate::aws::gateway::{self, Connection};
use crate::aws::s3::checks;
use crate::aws::s3::statement::Statement;
use crate::binding::PgSqlErrorCode::ERRCODE_BAD_COPY_FILE_FORMAT;
use crate::binding::guarded;
use crate::binding::pg_sys::{self, CopyFormatOptions, CopyFromState, CopyStmt, List, PlannedStmt};
use crate::query::node::allocate;
use crate::server::errors;
use crate::server::pending_error::PendingError;
use crate::server::process_local::ProcessLocal;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn CopyFrom(state: CopyFromState) -> u64;
    fn CopyFromErrorCallback(state: *mut c_void);
}

struct Import {
    /// The text of its statement, which identifies the statement by its address.
    text: *const c_char,
    request: Request,
    /// It is opened after the privileges have been checked.
    connection: Option<Connection>,
    piece: Vec<u8>,
    consumed_bytes: usize,
    /// The gateway reports it after the end of the file.
    stored_bytes: Option<u64>,
}

/// The innermost import. A trigger can start another one.
static CURRENT: ProcessLocal<RefCell<Option<Import>>> = ProcessLocal(RefCell::new(None));

/// Restores the enclosing import, and closes the connection.
struct Scope(Option<Import>);

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.replace(self.0.take());
    }
}

/// Returns the number of rows, and the size of the file in the bucket.
pub(super) fn run(statement: &Statement, request: s3::Request) -> Result<(u64, u64), PendingError> {
    let _scope = Scope(CURRENT.replace(Some(Import {
        text: statement.text,
        request: Request::S3(request),
        connection: None,
        piece: Vec::new(),
        consumed_bytes: 0,
        stored_bytes: None,
    })));
    let rows = statement.execute()?;
    let bytes = with_current(|import| Ok(import.stored_bytes));
    Ok((rows, bytes.expect("the statement has read the whole file")))
}

/// The function that executes this utility statement, if it is that of an import.
pub fn executor_of(text: *const c_char) -> pg_sys::ProcessUtility_hook_type {
    let is_import = CURRENT.with_borrow(|import| import.as_ref().is_some_and(|import| import.text == text));
    if is_import { Some(execute) } else { None }
}

/// This frame has no guard and no destructor, so that an error keeps the line and the constraint that it names.
#[allow(clippy::too_many_arguments)]
unsafe extern "C-unwind" fn execute(
    planned: *mut PlannedStmt,
    text: *const c_char,
    _read_only: bool,
    _context: pg_sys::ProcessUtilityContext::Type,
    _parameters: pg_sys::ParamListInfo,
    _environment: *mut pg_sys::QueryEnvironment,
    _receiver: *mut pg_sys::DestReceiver,
    completion: *mut pg_sys::QueryCompletion,
) {
    // SAFETY: `Statement::execute` has passed a `COPY FROM` that may be changed, and a place for its result.
    unsafe {
        let statement = &*(*planned).utilityStmt.cast::<CopyStmt>();
        let mut format = CopyFormatOptions::default();
        let (table, state) = guarded(|| {
            let parser = pg_sys::make_parsestate(std::ptr::null_mut());
            (*parser).p_sourcetext = text;
            let (table, condition) = checks::open_table(parser, statement);
            pg_sys::ProcessCopyOptions(parser, &raw mut format, true, statement.options);
            let options = match with_current(Import::open) {
                Encoding::Unknown => statement.options,
                Encoding::Utf8 => with_utf8(statement.options, &format),
            };
            let state = pg_sys::BeginCopyFrom(
                parser,
                table,
                condition,
                null(),
                false,
                Some(read),
                statement.attlist,
                options,
            );
            (table, state)
        });
        (*completion).nprocessed = CopyFrom(state);
        (*completion).commandTag = pg_sys::CommandTag::CMDTAG_COPY;
        guarded(|| {
            // In CSV, a last line of `\.` may as well be a value.
            if with_current(|import| {
                Ok(format.csv_mode && import.stored_bytes.is_none() || !import.unread()?.is_empty())
            }) {
                refuse_end_marker(state);
            }
            pg_sys::EndCopyFrom(state);
            pg_sys::table_close(table, pg_sys::NoLock as c_int);
        });
    }
}

/// # Safety
/// `format` must be the parsed form of `options`.
unsafe fn with_utf8(options: *mut List, format: &CopyFormatOptions) -> *mut List {
    match u32::try_from(format.file_encoding) {
        Ok(pg_sys::pg_enc::PG_UTF8) => options,
        Ok(_) => errors::raise(
            ERRCODE_BAD_COPY_FILE_FORMAT,
            "line 1 begins with a Unicode byte-order mark, but the options name another encoding".to_owned(),
            "Remove the ENCODING option.",
        ),
        // SAFETY: the list holds `DefElem`s, and `COPY` does not change their strings.
        Err(_) => unsafe {
            let value = pg_sys::makeString(c"UTF8".as_ptr().cast_mut());
            pg_sys::lappend(
                options,
                pg_sys::makeDefElem(c"encoding".as_ptr().cast_mut(), value.cast(), -1).cast(),
            )
        },
    }
}

/// `COPY` silently stops at a line of `\.`.
///
/// # Safety
/// The state must not have been ended.
unsafe fn refuse_end_marker(state: CopyFromState) -> ! {
    // SAFETY: the callback adds the line's number to the error. Whatever catches the error removes the callback.
    unsafe {
        pg_sys::error_context_stack = allocate(pg_sys::ErrorContextCallback {
            previous: pg_sys::error_context_stack,
            callback: Some(CopyFromErrorCallback),
            arg: state.cast(),
        });
    }
    errors::raise(
        ERRCODE_BAD_COPY_FILE_FORMAT,
        "the end-of-copy marker \\. would discard the rest of the file".to_owned(),
        "Remove the line. If it is a value, quote it in CSV, or double the backslash in text format.",
    )
}

/// `COPY` always asks for at least one byte, and takes none for the end of the file.
unsafe extern "C-unwind" fn read(buffer: *mut c_void, _bytes_min: c_int, bytes_max: c_int) -> c_int {
    let copy = |import: &mut Import| {
        let unread = import.unread()?;
        // The last byte of a piece is passed alone. If `COPY` stops early, that byte is left here instead of in its private buffer.
        let count = (unread.len() - usize::from(1 < unread.len())).min(bytes_max as usize);
        // SAFETY: the buffer has room for `bytes_max` bytes.
        unsafe { std::ptr::copy_nonoverlapping(unread.as_ptr(), buffer.cast(), count) };
        import.consumed_bytes += count;
        Ok(count as c_int)
    };
    // SAFETY: PostgreSQL is the caller.
    unsafe { guarded(|| with_current(copy)) }
}

fn with_current<T>(work: impl FnOnce(&mut Import) -> Result<T, Failure>) -> T {
    let result = CURRENT.with_borrow_mut(|import| work(import.as_mut().expect("an import is running")));
    result.unwrap_or_else(|failure| gateway::raise(failure))
}

impl Import {
    fn open(&mut self) -> Result<Encoding, Failure> {
        let connection = self.connection.insert(gateway::connect());
        connection.send(&self.request)?;
        connection.receive()
    }

    /// The next bytes, which are empty only at the end of the file.
    fn unread(&mut self) -> Result<&[u8], Failure> {
        if self.consumed_bytes == self.piece.len() && self.stored_bytes.is_none() {
            let connection = self.connection.as_mut().expect("the file is opened before COPY begins");
            (self.piece, self.consumed_bytes) = (connection.receive_bytes()?, 0);
            if self.piece.is_empty() {
                self.stored_bytes = Some(connection.receive()?);
            }
        }
        Ok(&self.piece[self.consumed_bytes..])
    }
}
