//! Sends the output of an export's `COPY TO STDOUT` to the model gateway instead of the client.
//!
//! PostgreSQL puts each row into one `CopyData` message, so a file can end between any two messages.
//!
//! Source: copyto.c (`CopySendEndOfRow`) of PostgreSQL 15.

use std::cell::{Cell, RefCell};
use std::ffi::{c_char, c_int};
use std::sync::atomic::{AtomicI32, Ordering};

use service_messages::s3::{self, Next, PIECE_BYTES};
use service_messages::{Failure, Request};

use crate::aws::gateway::{self, Connection};
use crate::aws::s3::statement::Statement;
use crate::binding::{PgSqlErrorCode, guarded, pg_sys};
use crate::server::errors;
use crate::server::pending_error::PendingError;
use crate::server::process_local::ProcessLocal;
use crate::session::pooling;
use crate::session::send_guard::{self, METHODS, Methods};

const COPY_OUT_RESPONSE: u8 = b'H';
const COPY_DATA: u8 = b'd';
const COPY_DONE: u8 = b'c';
/// A file of this size and one more row fit into the 10,000 parts of an upload.
const FILE_KB_MAX: c_int = 64 << 20;

static FILE_KB: AtomicI32 = AtomicI32::new(6 << 20);
/// The innermost export. Its query can start another one.
static CURRENT: ProcessLocal<RefCell<Option<Export>>> = ProcessLocal(RefCell::new(None));
/// The way to the client during an export, for notices and fatal errors.
static CLIENT: ProcessLocal<Cell<*const Methods>> = ProcessLocal(Cell::new(std::ptr::null()));
/// The table that takes its place.
static DIVERTED: ProcessLocal<Cell<Option<Methods>>> = ProcessLocal(Cell::new(None));

struct Export {
    connection: Connection,
    unsent: Vec<u8>,
    file_bytes: u64,
    files_count: u64,
    total_bytes: u64,
}

/// Defines `borealis.s3_export_file_size`. Runs in the postmaster.
pub fn define() {
    // SAFETY: the texts and the variable are static.
    unsafe {
        pg_sys::DefineCustomIntVariable(
            c"borealis.s3_export_file_size".as_ptr(),
            c"Sets the size at which an export to S3 continues in another file.".as_ptr(),
            c"A file always ends with a whole row.".as_ptr(),
            FILE_KB.as_ptr(),
            FILE_KB.load(Ordering::Relaxed),
            1,
            FILE_KB_MAX,
            pg_sys::GucContext::PGC_USERSET,
            pg_sys::GUC_UNIT_KB as c_int,
            None,
            None,
            None,
        );
    }
}

/// Returns the numbers of rows, files and bytes.
pub(super) fn run(statement: &Statement, request: s3::Request) -> Result<[u64; 3], PendingError> {
    // SAFETY: a plain variable of this process. Without a client, `COPY` would write to the server's standard output.
    if unsafe { pg_sys::whereToSendOutput } != pg_sys::CommandDest::DestRemote {
        errors::raise(
            PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
            "a process without a client cannot export to S3".to_owned(),
            "Run the export in a client session.",
        );
    }
    let _scope = Scope::enter(Export::open(request).unwrap_or_else(|failure| gateway::raise(failure)));
    let rows = statement.execute()?;
    pooling::before_external_effect();
    send_guard::look();
    Ok(with_current(|export| {
        export.end_file(Next::End)?;
        export.connection.receive_bytes()?;
        Ok([rows, export.files_count, export.total_bytes])
    }))
}

/// Diverts the messages of `COPY`. Dropping it closes the connection, which aborts an unfinished upload.
struct Scope {
    enclosing: Option<Export>,
    methods: *const Methods,
}

impl Scope {
    fn enter(export: Export) -> Scope {
        // SAFETY: a plain variable of this process. Nothing points to the static table before the outermost scope begins.
        unsafe {
            let methods = METHODS;
            let enclosing = CURRENT.replace(Some(export));
            if enclosing.is_none() {
                CLIENT.set(methods);
                METHODS = (*DIVERTED.as_ptr()).insert(Methods { putmessage, ..*methods });
            }
            Scope { enclosing, methods }
        }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        // SAFETY: the table was in use before the scope began.
        unsafe { METHODS = self.methods };
        CURRENT.replace(self.enclosing.take());
    }
}

unsafe extern "C-unwind" fn putmessage(kind: c_char, body: *const c_char, bytes: usize) -> c_int {
    // SAFETY: PostgreSQL is the caller, and a row is never null. `CLIENT` is set while this function is installed.
    unsafe {
        match kind as u8 {
            COPY_OUT_RESPONSE | COPY_DONE => {}
            COPY_DATA => {
                guarded(|| with_current(|export| export.add_row(std::slice::from_raw_parts(body.cast(), bytes))))
            }
            _ => return ((*CLIENT.get()).putmessage)(kind, body, bytes),
        }
    }
    0
}

fn with_current<T>(work: impl FnOnce(&mut Export) -> Result<T, Failure>) -> T {
    let result = CURRENT.with_borrow_mut(|export| work(export.as_mut().expect("an export is running")));
    result.unwrap_or_else(|failure| gateway::raise(failure))
}

impl Export {
    fn open(request: s3::Request) -> Result<Export, Failure> {
        let mut connection = gateway::connect();
        connection.send(&Request::S3(request))?;
        connection.receive_bytes()?;
        Ok(Export {
            connection,
            unsent: Vec::new(),
            file_bytes: 0,
            files_count: 0,
            total_bytes: 0,
        })
    }

    fn add_row(&mut self, row: &[u8]) -> Result<(), Failure> {
        if (FILE_KB.load(Ordering::Relaxed) as u64) << 10 <= self.file_bytes {
            self.end_file(Next::File)?;
        }
        for piece in row.chunks(PIECE_BYTES) {
            self.unsent.extend_from_slice(piece);
            if PIECE_BYTES <= self.unsent.len() {
                self.flush()?;
            }
        }
        self.file_bytes += row.len() as u64;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        if !self.unsent.is_empty() {
            self.connection.send_bytes(&self.unsent)?;
            self.unsent.clear();
        }
        Ok(())
    }

    fn end_file(&mut self, next: Next) -> Result<(), Failure> {
        self.flush()?;
        self.files_count += 1;
        self.total_bytes += std::mem::take(&mut self.file_bytes);
        self.connection.send_bytes(&[])?;
        self.connection.send(&next)
    }
}
