//! The typed operations of the control plane: requests, results and errors.
//!
//! A front end, such as the command line, builds a [`Request`], passes it to a [`Service`], and presents the result.
//!
//! Invariants:
//! - This crate depends on no other crate of the workspace, so a front end sees no storage internals.
//! - Results are what `--json` prints. Fields and error codes are added, and never renamed.

#[macro_use]
mod operation;

pub mod access;
pub mod audit;
pub mod backups;
pub mod clusters;
pub mod encryption;
pub mod engine;
mod error;
pub mod global;
pub mod hosts;
pub mod insights;
pub mod instances;
pub mod integrations;
mod masking;
pub mod membership;
pub mod monitoring;
mod notice;
pub mod notifications;
pub mod parameters;
pub mod regions;
pub mod scaling;
mod service;
pub mod status;
pub mod storage;
pub mod time;
mod word;

pub use error::{Error, ErrorCode};
pub use masking::mask_passwords;
pub use notice::{Notice, Observer};
pub use operation::{Effect, Operation, Plan};
pub use service::{Call, Request, Service};
pub use word::word;
