//! Operations on serverless capacity and reader autoscaling.

mod capacity;
mod readers;

use anyhow::Result;
use control_api::scaling::ScalingRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(context: &Context<'_>, request: ScalingRequest) -> Result<Value> {
    match request {
        ScalingRequest::GetCapacity(request) => context.query(*request),
        ScalingRequest::SetCapacity(request) => context.change(*request),
        ScalingRequest::GetAutoscaling(request) => context.query(*request),
        ScalingRequest::SetAutoscaling(request) => context.change(*request),
    }
}
