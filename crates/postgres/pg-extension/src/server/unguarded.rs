//! Functions of PostgreSQL that raise no error, and that every statement or transaction calls.
//!
//! The binding wraps each call in a `sigsetjmp`, which costs more than these functions do.

use crate::binding::pg_sys::{FullTransactionId, TimestampTz};

// SAFETY: each takes no argument, and only reads the clock, or variables of this process that are valid from its start.
unsafe extern "C" {
    /// The size of the list of loaded libraries, which only grows.
    pub safe fn EstimateLibraryStateSpace() -> usize;
    pub safe fn GetCurrentStatementStartTimestamp() -> TimestampTz;
    pub safe fn GetCurrentTimestamp() -> TimestampTz;
    pub safe fn GetTopFullTransactionIdIfAny() -> FullTransactionId;
    pub safe fn IsTransactionBlock() -> bool;
    pub safe fn IsTransactionState() -> bool;
}
