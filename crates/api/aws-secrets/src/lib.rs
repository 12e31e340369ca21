//! The Secrets Manager API, for database credentials.
//!
//! Invariants:
//! - A secret's value appears in no error, and in no response to a read-only key.
//! - Only RDS changes or deletes the secret of a master user, so it matches the database's password.

mod config;
mod credentials;
mod cron;
mod descriptions;
mod lifecycle;
pub mod owners;
mod rotation;
mod rules;
mod secret;
mod storage;
mod values;

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

pub use credentials::{Credentials, create_managed, credentials, delete_managed};
pub use rotation::ManagedSecret;

/// The actions of Secrets Manager.
pub const ACTIONS: &[&[Action]] = &[
    lifecycle::ACTIONS,
    values::ACTIONS,
    descriptions::ACTIONS,
    rotation::ACTIONS,
];

/// Starts the thread that erases secrets after their recovery window.
pub fn start(host: &Arc<Host>) -> Result<()> {
    host.every("secrets", config::ERASURE_INTERVAL, |host| {
        match host.is_coordinator() {
            true => storage::erase_expired(host),
            false => Ok(()),
        }
    })
}
