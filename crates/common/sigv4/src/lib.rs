//! AWS Signature Version 4, for requests and for database authentication tokens.
//!
//! Invariants:
//! - There is no clock, file or socket here, and any input gives a value or an error.
//! - Signatures are compared in constant time.

mod signature;
pub mod token;

pub use signature::{ALGORITHM, Request, Scope, TIME_FORMAT};
