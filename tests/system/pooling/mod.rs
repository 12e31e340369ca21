//! Connection pooling and the isolation of pooled sessions.

mod differential;
mod extensions;
pub(crate) mod isolation;
mod logins;
mod multiplexing;
mod pinning;
pub mod shared_backends;
mod statement_kinds;
