//! Delivers events and alarms to URLs.
//!
//! A notification enters a queue in the metadata store, in the transaction of its cause. A [`Sender`] posts it from there.
//!
//! Invariants:
//! - A crash loses no notification, but can repeat one. Each URL gets its notifications in the order in which they were queued.
//! - No redirect is followed, and no response body is read.
//! - No log or error has a URL's credentials, path or query.

pub mod config;
mod destination;
pub mod matching;
mod queue;
mod sender;
pub mod subscriptions;
pub mod topics;
mod webhook;

pub use destination::{check_destination, check_name, check_url};
pub use queue::enqueue;
pub use sender::Sender;
