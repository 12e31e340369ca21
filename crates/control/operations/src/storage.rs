//! Operations on storage nodes and volumes.

use anyhow::Result;
use control_api::storage::StorageRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: StorageRequest) -> Result<Value> {
    match request {}
}
