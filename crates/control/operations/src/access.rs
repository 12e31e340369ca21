//! Operations on access keys and the API process.

use anyhow::Result;
use control_api::access::AccessRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: AccessRequest) -> Result<Value> {
    match request {}
}
