//! Functions of PostgreSQL that raise no error, and that every statement or transaction calls.
//!
//! pgrx's bindings wrap each call in a thread check and a `sigsetjmp`, which cost more than these functions do.

use std::ffi::c_int;

use pgrx::pg_sys::{FullTransactionId, TimestampTz};

// SAFETY: each takes no argument, and only reads variables of this process that are valid from its start.
unsafe extern "C" {
    /// The size of the list of loaded libraries, which only grows.
    pub safe fn EstimateLibraryStateSpace() -> usize;
    pub safe fn GetCurrentStatementStartTimestamp() -> TimestampTz;
    pub safe fn GetNumConfigOptions() -> c_int;
    pub safe fn GetTopFullTransactionIdIfAny() -> FullTransactionId;
}
