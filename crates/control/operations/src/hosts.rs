//! Operations on a host's directory and its configuration.

use anyhow::Result;
use control_api::hosts::HostRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: HostRequest) -> Result<Value> {
    match request {}
}
