//! The part of the EC2 API that database clusters need: security groups and subnets.

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of EC2.
pub const ACTIONS: &[&[Action]] = &[];

/// Starts the background work.
pub fn start(_host: &Arc<Host>) -> Result<()> {
    Ok(())
}
