//! The web console: embedded static files, and JSON routes that pass typed operations on.
//!
//! The API process checks the `Host` and `Origin` headers and the size of the body before a request gets here.
//!
//! Invariants:
//! - A browser can run only the operations that `calls` lists, and none of them returns a password.
//! - Every response forbids resources from other origins, inline scripts and framing.

mod assets;
mod calls;
mod routes;
mod sessions;

pub use routes::router;
