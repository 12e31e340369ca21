//! Operations on database load and its cost.

use anyhow::Result;
use control_api::insights::InsightRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: InsightRequest) -> Result<Value> {
    match request {}
}
