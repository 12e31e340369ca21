//! PostgreSQL's global variables that describe this process.
//!
//! PostgreSQL writes them on the main thread while the process starts, so reading them later is safe.

use crate::binding::pg_sys::{self, BackendType, Oid};

/// `MyProcPid`.
pub fn pid() -> i32 {
    // SAFETY: see the module.
    unsafe { pg_sys::MyProcPid }
}

/// The position of a process in `allProcs`.
///
/// # Safety
/// `process` must be an entry of that array.
pub unsafe fn number(process: *const pg_sys::PGPROC) -> usize {
    // SAFETY: see above.
    unsafe { process.offset_from_unsigned((*pg_sys::ProcGlobal).allProcs) }
}

/// `MyBackendType`: whether this is a client backend, the checkpointer, and so on.
pub fn backend_type() -> BackendType::Type {
    // SAFETY: see the module.
    unsafe { pg_sys::MyBackendType }
}

/// `MyDatabaseId`, which is invalid in a process without a database.
pub fn database() -> Oid {
    // SAFETY: see the module.
    unsafe { pg_sys::MyDatabaseId }
}

/// `am_walsender`: whether the client has a replication connection.
pub fn is_walsender() -> bool {
    // SAFETY: see the module.
    unsafe { pg_sys::am_walsender }
}

/// Whether this auxiliary process has been asked to end. PostgreSQL 18 asks the checkpointer only after the shutdown checkpoint, but
/// every version sets `ExitOnAnyError` before that checkpoint.
pub fn is_shutting_down() -> bool {
    // SAFETY: plain variables of this process. A signal handler sets the first.
    unsafe {
        (&raw const pg_sys::ShutdownRequestPending).read_volatile() != 0
            || (backend_type() == BackendType::B_CHECKPOINTER && pg_sys::ExitOnAnyError)
    }
}
