//! Keeps the access keys that SQL passes to `aws_s3` out of the server's log. The client's copy of a message is not changed.
//!
//! A statement can fail or be logged before any function sees its arguments, so it is recognized by its text.
//!
//! Source: elog.c (`EmitErrorReport`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::{CStr, CString, c_char};
use std::ptr::null_mut;

use load_sample::{Dialect, normalize};

use crate::binding::pg_sys::{self, ErrorData, TimestampTz};
use crate::server::process_local::ProcessLocal;
use crate::server::{c_string, unguarded};

const MARKERS: [&CStr; 2] = [c"aws_credentials", c"table_import_from_s3"];
/// A literal, a parameter or a quoted value begins with one of these.
const QUOTES: &[u8] = b"'\"$";

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn EmitErrorReport();
}

/// The start of the client's latest statement that ran an import, possibly through a function or a prepared statement.
static IMPORT_AT: ProcessLocal<Cell<Option<TimestampTz>>> = ProcessLocal(Cell::new(None));
/// The text of the redacted message while it is being logged.
static REDACTED: ProcessLocal<Cell<Option<*mut c_char>>> = ProcessLocal(Cell::new(None));

/// Redacts the messages of the client's current statement, whatever its text is.
pub fn note_import() {
    IMPORT_AT.set(Some(unguarded::GetCurrentStatementStartTimestamp()));
}

/// Whether the hook is called for the copy that [`log_instead`] is logging.
pub fn is_redacted(message: &ErrorData) -> bool {
    REDACTED.get() == Some(message.message)
}

/// If the message may quote a credential, logs a redacted copy, suppresses the original and returns true.
///
/// # Safety
/// `message` must be the one that PostgreSQL has passed to `emit_log_hook`.
pub unsafe fn log_instead(message: *mut ErrorData) -> bool {
    // SAFETY: the texts are null or C strings. The replacements live until the originals are restored, and leak if logging fails.
    unsafe {
        let (original, statement) = (*message, pg_sys::debug_query_string);
        let fields = [
            &raw mut (*message).message,
            &raw mut (*message).detail,
            &raw mut (*message).detail_log,
            &raw mut (*message).hint,
            &raw mut (*message).context,
            &raw mut (*message).internalquery,
        ];
        let has_marker = |text: *const c_char| {
            !text.is_null()
                && MARKERS
                    .iter()
                    .any(|marker| !libc::strcasestr(text, marker.as_ptr()).is_null())
        };
        let is_import = IMPORT_AT.get() == Some(unguarded::GetCurrentStatementStartTimestamp());
        if !original.output_to_server
            || !(is_import || has_marker(statement) || fields.iter().any(|field| has_marker(**field)))
        {
            return false;
        }
        let replace = |text: *const c_char| match text.is_null() {
            true => null_mut(),
            false => redact(
                CStr::from_ptr(text).to_bytes(),
                c_string::prefix(statement, isize::MAX as usize),
            )
            .into_raw(),
        };
        for field in fields {
            *field = replace(*field);
        }
        let replacements = (fields.map(|field| *field), replace(statement));
        pg_sys::debug_query_string = replacements.1;
        // In a malformed statement, a credential need not be in a literal.
        (*message).hide_stmt |= 0 < original.cursorpos;
        (*message).output_to_client = false;
        REDACTED.set(Some((*message).message));
        EmitErrorReport();
        REDACTED.set(None);
        pg_sys::debug_query_string = statement;
        *message = ErrorData {
            output_to_server: false,
            ..original
        };
        for text in replacements
            .0
            .into_iter()
            .chain([replacements.1])
            .filter(|text| !text.is_null())
        {
            drop(CString::from_raw(text));
        }
        true
    }
}

/// Cuts the text at its first quote. If it ends with the client's statement, that is kept without its literals.
fn redact(text: &[u8], statement: &[u8]) -> CString {
    let head = text.strip_suffix(statement).unwrap_or(text);
    let redacted = match head.iter().position(|byte| QUOTES.contains(byte)) {
        Some(quote) => [&head[..quote], b"[redacted]"].concat(),
        None => [head, normalize(&text[head.len()..], Dialect::Postgresql).as_bytes()].concat(),
    };
    CString::new(redacted).unwrap_or_default()
}
