//! Operations on managed parameters, instance classes and maintenance.

use anyhow::Result;
use control_api::parameters::ParameterRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: ParameterRequest) -> Result<Value> {
    match request {}
}
