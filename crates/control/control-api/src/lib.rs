//! The typed operations of the control plane: requests, results and errors.
//!
//! A front end, such as the command line, builds a [`Request`], passes it to a [`Service`], and presents the result.
//!
//! Invariants:
//! - This crate depends on no other crate of the workspace, so a front end sees no storage internals.
//! - Results are what `--json` prints. Fields and error codes are added, and never renamed.

#[macro_use]
mod operation;

pub mod backups;
pub mod clusters;
pub mod engine;
mod error;
pub mod hosts;
pub mod instances;
mod notice;
mod service;
pub mod storage;
pub mod time;

pub use error::{Error, ErrorCode};
pub use notice::{Notice, Observer};
pub use operation::{Effect, Operation, Plan};
pub use service::{Call, Request, Service};

/// The word that stands for a value in JSON, or a dash for none.
pub fn word(value: &impl serde::Serialize) -> String {
    match serde_json::to_value(value).expect("words and numbers are JSON") {
        serde_json::Value::Null => "-".to_owned(),
        serde_json::Value::String(word) => word,
        number => number.to_string(),
    }
}
