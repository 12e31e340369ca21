//! PostgreSQL's C interface, and the translation between its errors and Rust's unwinding.
//!
//! Invariants:
//! - An error of PostgreSQL never jumps over a destructor: every function in [`pg_sys`] turns it into a panic.
//! - A panic never unwinds into PostgreSQL: [`pg_guard`] and [`guarded`] turn it into an error.
//! - Only a process's main thread calls PostgreSQL.

pub mod bgworkers;
mod conversion;
mod declare;
mod guard;
mod inline;
mod magic;
mod memory;
pub mod pg_sys;
mod report;
mod spi;
mod types;
mod version;

pub use conversion::{FromDatum, IntoDatum, pg_getarg, pg_return_null, varlena_to_byte_slice};
pub use guard::{catch, guarded, pg_guard_ffi_boundary, pg_try};
pub use inline::{check_for_interrupts, is_a};
pub use memory::give_to_context;
pub use pg_guard::pg_guard;
pub use pg_sys::PgSqlErrorCode;
pub use report::{ErrorReport, PgLogLevel};
pub(crate) use report::{debug1, ereport, error, log};
pub use spi::Spi;
