//! Connection pooling and the isolation of pooled sessions.

mod logins;
mod parties;
pub mod shared_backends;
