//! The web console: embedded static files, and JSON routes that pass typed operations on.
//!
//! The API process checks the `Host` and `Origin` headers and the size of the body before a request gets here.
//!
//! Invariants:
//! - A browser can run only the operations that `calls` lists, and none of them returns a password.
//! - SQL and the master user's password need an administrator's key, and every use of them is in the audit log.
//! - Every response forbids resources from other origins, inline scripts and framing.

mod assets;
mod calls;
mod clones;
mod login;
mod routes;
mod sessions;
mod sql;

pub use clones::start;
pub use routes::router;
