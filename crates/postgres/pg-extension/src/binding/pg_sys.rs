//! PostgreSQL's own names. `cargo xtask bindings` generates those that the sources mention (`docs/internals/bindings.md`).

pub use super::inline::*;
#[cfg(since_18)]
pub use super::pg_sys::pqsignal_be as pqsignal;
pub use super::types::{Datum, Oid, TransactionId};
pub use super::version::{expression_tree_mutator, expression_tree_walker, planstate_tree_walker};
pub use generated::*;

pub(crate) use super::inline::check_for_interrupts;
pub mod ffi {
    pub use crate::binding::pg_guard_ffi_boundary;
}
pub mod panic {
    pub use crate::binding::{ErrorReport, guarded as pgrx_extern_c_guard};
}

// The sources mention some names for one version only.
#[allow(dead_code, nonstandard_style, clippy::all)]
mod generated {
    use std::ffi::{c_char, c_void};

    use crate::binding::declare::{FlexibleArray, Gap, function, record, sqlstate, values};
    use crate::binding::types::{Datum, Oid, TransactionId};

    include!(concat!("../../bindings/", env!("POSTGRESQL_MAJOR"), ".rs"));
}
