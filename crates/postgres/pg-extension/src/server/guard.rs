//! The guard around the library's code where PostgreSQL calls it.

pub use crate::binding::guarded;
