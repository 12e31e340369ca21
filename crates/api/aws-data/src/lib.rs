//! The RDS Data API, which runs SQL over HTTP.

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of the Data API.
pub const ACTIONS: &[&[Action]] = &[];

/// Starts the background work.
pub fn start(_host: &Arc<Host>) -> Result<()> {
    Ok(())
}
