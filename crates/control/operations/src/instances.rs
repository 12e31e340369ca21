//! Operations on instances, endpoints, clients and daemons.

use anyhow::Result;
use control_api::instances::InstanceRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: InstanceRequest) -> Result<Value> {
    match request {}
}
