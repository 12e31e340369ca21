//! The audit log. Each host has one, which all clusters of the directory share.

pub mod anchor;
mod local;
pub mod operation;
pub mod queries;

pub use audit_log::{Entry, Kind};
pub use local::{as_owner, log, own_host, record};
