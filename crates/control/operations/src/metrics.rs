//! Operations on metric history and alarms.

use anyhow::Result;
use control_api::monitoring::MonitoringRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: MonitoringRequest) -> Result<Value> {
    match request {}
}
