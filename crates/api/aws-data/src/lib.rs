//! The RDS Data API, which runs SQL over HTTP.
//!
//! Invariants:
//! - Statements run with the login in the caller's secret. No session is reused after its request or its transaction.
//! - A statement that names a transaction never runs outside it.
//! - Clients retry a status of 500 or above, so no statement that may have taken effect gets one.

mod actions;
mod config;
mod errors;
mod parameters;
mod results;
mod sessions;
mod target;

use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of the Data API.
pub const ACTIONS: &[&[Action]] = &[actions::ACTIONS];

/// Starts the thread that rolls back expired transactions.
pub fn start(host: &Arc<Host>) -> Result<()> {
    host.every("transactions", config::EXPIRY_INTERVAL, |host| {
        host.state::<sessions::Sessions>().expire(Instant::now());
        Ok(())
    })
}
