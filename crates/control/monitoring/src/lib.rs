//! Keeps the history of metrics, and evaluates alarms on it.
//!
//! The API process of each host samples its own instances into ring files. A query reads the local files and asks the other hosts for
//! theirs. Alarms are records in the metadata store, which one host evaluates.
//!
//! Invariants:
//! - A sample is never invented. A second that was not measured, or whose row is torn, is absent.
//! - An alarm's change of state, its event and its notifications are one transaction.

pub mod alarms;
mod collector;
pub mod config;
mod files;
pub mod history;
mod hosts;
mod prometheus;
mod ring;
mod summary;

pub use collector::{Collector, CpuMeter};
pub use files::expire;
pub use hosts::{exposition, serve};
