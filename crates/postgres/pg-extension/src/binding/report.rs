//! Messages and errors on their way to PostgreSQL's `ereport`.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::panic::{Location, resume_unwind};

use super::pg_sys::{self, ErrorData, MemoryContext, PgSqlErrorCode};

// These are not guarded: a report must be able to leave for PostgreSQL's handler.
unsafe extern "C-unwind" {
    safe fn message_level_is_interesting(level: c_int) -> bool;
    fn errstart(level: c_int, domain: *const c_char) -> bool;
    fn errcode(code: c_int) -> c_int;
    fn errfinish(file: *const c_char, line: c_int, function: *const c_char);
    fn MemoryContextStrdup(context: MemoryContext, text: *const c_char) -> *mut c_char;
    fn pfree(pointer: *mut c_void);
}

/// The severities of elog.h.
#[allow(non_camel_case_types, clippy::upper_case_acronyms)]
#[repr(u32)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PgLogLevel {
    DEBUG1 = pg_sys::DEBUG1,
    LOG = pg_sys::LOG,
    LOG_SERVER_ONLY = pg_sys::LOG_SERVER_ONLY,
    WARNING = pg_sys::WARNING,
    ERROR = pg_sys::PGERROR,
    FATAL = pg_sys::FATAL,
    PANIC = pg_sys::PANIC,
}

impl PgLogLevel {
    /// Whether the log or the client would get a message of this level.
    pub fn is_wanted(self) -> bool {
        message_level_is_interesting(self as c_int)
    }
}

/// A message. It is also the payload of the panic that carries an error through Rust's frames.
pub struct ErrorReport {
    code: c_int,
    message: CString,
    detail: Option<CString>,
    hint: Option<CString>,
    file: CString,
    line: c_int,
    function: Option<CString>,
}

impl ErrorReport {
    #[track_caller]
    pub fn new(code: PgSqlErrorCode, message: impl Into<String>, function: &str) -> ErrorReport {
        ErrorReport {
            function: Some(terminated(function.to_owned())),
            ..ErrorReport::at(Location::caller(), code, message.into())
        }
    }

    pub(super) fn at(location: &Location, code: PgSqlErrorCode, message: String) -> ErrorReport {
        ErrorReport {
            code: code as c_int,
            message: terminated(message),
            detail: None,
            hint: None,
            file: terminated(location.file().to_owned()),
            line: location.line() as c_int,
            function: None,
        }
    }

    /// Leaves out the position and the names of objects. The context is collected again when the error is reported.
    ///
    /// # Safety
    /// The error's texts must be valid or null.
    pub(super) unsafe fn copy(error: &ErrorData) -> ErrorReport {
        // SAFETY: see above.
        let copy = |text: *const c_char| (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_owned());
        ErrorReport {
            code: error.sqlerrcode,
            message: copy(error.message).unwrap_or_default(),
            detail: copy(error.detail),
            hint: copy(error.hint),
            file: copy(error.filename).unwrap_or_default(),
            line: error.lineno,
            function: copy(error.funcname),
        }
    }

    pub fn set_detail(mut self, detail: impl Into<String>) -> ErrorReport {
        self.detail = Some(terminated(detail.into()));
        self
    }

    pub fn set_hint(mut self, hint: impl Into<String>) -> ErrorReport {
        self.hint = Some(terminated(hint.into()));
        self
    }

    pub fn has_code(&self, code: PgSqlErrorCode) -> bool {
        self.code == code as c_int
    }

    /// Whether the first two characters of the SQLSTATE are those of `class` (`ERRCODE_TO_CATEGORY`).
    pub fn is_in_class(&self, class: PgSqlErrorCode) -> bool {
        self.code & ((1 << 12) - 1) == class as c_int
    }

    /// `ERROR` unwinds to the nearest guard. `FATAL` and `PANIC` end the process without running destructors.
    pub fn report(self, level: PgLogLevel) {
        match level {
            PgLogLevel::ERROR => self.raise(),
            // SAFETY: the level is not `ERROR`.
            _ => unsafe { self.emit(level) },
        }
    }

    /// Unwinds to the nearest guard.
    pub fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }

    /// # Safety
    /// `ERROR` jumps to PostgreSQL's handler, so the frames in between must have no destructors.
    pub(super) unsafe fn emit(self, level: PgLogLevel) {
        // SAFETY: these are the steps of `ereport`. `describe` has dropped the report before `errfinish` jumps.
        unsafe {
            if errstart(level as c_int, std::ptr::null()) {
                let (file, line, function) = self.describe();
                errfinish(file, line, function);
                for text in [file, function].into_iter().filter(|text| !text.is_null()) {
                    pfree(text.cast());
                }
            }
        }
    }

    /// Returns the location. PostgreSQL does not copy it, so it is allocated with the rest of the error.
    ///
    /// # Safety
    /// `errstart` must have begun a message.
    unsafe fn describe(self) -> (*mut c_char, c_int, *mut c_char) {
        // SAFETY: see above. `ErrorContext` may be used in a critical section, and has memory in reserve.
        unsafe {
            errcode(self.code);
            pg_sys::errmsg(c"%s".as_ptr(), self.message.as_ptr());
            if let Some(detail) = &self.detail {
                pg_sys::errdetail(c"%s".as_ptr(), detail.as_ptr());
            }
            if let Some(hint) = &self.hint {
                pg_sys::errhint(c"%s".as_ptr(), hint.as_ptr());
            }
            let keep = |text: &CString| MemoryContextStrdup(pg_sys::ErrorContext, text.as_ptr());
            (
                keep(&self.file),
                self.line,
                self.function.as_ref().map_or(std::ptr::null_mut(), keep),
            )
        }
    }
}

/// The text up to its first NUL.
fn terminated(mut text: String) -> CString {
    text.truncate(text.find('\0').unwrap_or(text.len()));
    CString::new(text).unwrap_or_default()
}

/// `ereport!(level, code, message)`, optionally with a detail. The texts are evaluated only if the level is wanted.
macro_rules! ereport {
    (FATAL, $($arguments:tt)*) => {{
        $crate::binding::ereport!($crate::binding::PgLogLevel::FATAL, $($arguments)*);
        unreachable!("FATAL does not return")
    }};
    ($level:expr, $code:expr, $message:expr $(, $detail:expr)? $(,)?) => {
        if $level.is_wanted() {
            $crate::binding::ErrorReport::new($code, $message, module_path!())$(.set_detail($detail))?.report($level)
        }
    };
}

/// `elog(DEBUG1, …)` with the arguments of `format!`.
macro_rules! debug1 {
    ($($format:tt)*) => {{
        use $crate::binding::{PgLogLevel, PgSqlErrorCode};
        $crate::binding::ereport!(PgLogLevel::DEBUG1, PgSqlErrorCode::ERRCODE_SUCCESSFUL_COMPLETION, format!($($format)*))
    }};
}

/// `elog(LOG, …)` with the arguments of `format!`.
macro_rules! log {
    ($($format:tt)*) => {{
        use $crate::binding::{PgLogLevel, PgSqlErrorCode};
        $crate::binding::ereport!(PgLogLevel::LOG, PgSqlErrorCode::ERRCODE_SUCCESSFUL_COMPLETION, format!($($format)*))
    }};
}

/// `elog(ERROR, …)` with the arguments of `format!`.
macro_rules! error {
    ($($format:tt)*) => {{
        use $crate::binding::{ErrorReport, PgSqlErrorCode};
        ErrorReport::new(PgSqlErrorCode::ERRCODE_INTERNAL_ERROR, format!($($format)*), module_path!()).raise()
    }};
}

pub(crate) use {debug1, ereport, error, log};
