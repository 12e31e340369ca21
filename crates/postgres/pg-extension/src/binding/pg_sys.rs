//! PostgreSQL's own names. `cargo xtask bindings` generates those that the sources mention (`docs/internals/bindings.md`).

pub use super::inline::*;
#[cfg(since_18)]
pub use super::pg_sys::pqsignal_be as pqsignal;
pub use super::types::{Datum, Oid, TransactionId};
pub use super::version::{expression_tree_mutator, expression_tree_walker, planstate_tree_walker};
pub use generated::*;

// The sources mention some names for one version only.
#[allow(dead_code, nonstandard_style, clippy::all)]
mod generated {
    use std::ffi::{c_char, c_void};

    use crate::binding::declare::{FlexibleArray, Gap, function, record, sqlstate, values};
    use crate::binding::types::{Datum, Oid, TransactionId};

    include!(concat!("../../bindings/", env!("POSTGRESQL_MAJOR"), ".rs"));
}
