//! Operations on clusters, their jobs and the event log.

use anyhow::Result;
use control_api::clusters::ClusterRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(_context: &Context<'_>, request: ClusterRequest) -> Result<Value> {
    match request {}
}
