//! The background work of the API process.

use std::sync::Arc;

use anyhow::Result;
use api_service::Host;

/// Starts every background thread.
pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    host.start_election()?;
    aws_rds::start(host)?;
    aws_ec2::start(host)?;
    aws_secrets::start(host)?;
    aws_data::start(host)
}
