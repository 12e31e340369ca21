//! What the services of the API process share: the action table and the typed operations.
//!
//! A service is a table of [`Action`]s. A handler is a blocking function that translates its [`Call`] to typed operations, which it runs
//! through the [`Host`].
//!
//! Invariant: no parameter is ignored. An action lists those that it handles, and a request that uses another is refused.

mod action;
mod coordinator;
pub mod errors;
mod host;
pub mod listing;
pub mod tagging;

pub use action::{Access, Action, Call, Handler, ResultMemory};
pub use aws_protocol::{ApiError, Input};
pub use host::{Account, Host};
