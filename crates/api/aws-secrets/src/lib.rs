//! The Secrets Manager API, for database credentials.

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of Secrets Manager.
pub const ACTIONS: &[&[Action]] = &[];

/// Starts the background work.
pub fn start(_host: &Arc<Host>) -> Result<()> {
    Ok(())
}
