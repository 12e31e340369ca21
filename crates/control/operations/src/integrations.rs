//! Operations on the models, Lambda functions and buckets that a cluster's SQL may use.
//!
//! Invariant: a registration contacts no service, because a request may cost money or have side effects.

mod buckets;
mod functions;
mod local;
mod models;
mod registry;
mod services;

use anyhow::Result;
use control_api::integrations::IntegrationRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(context: &Context<'_>, request: IntegrationRequest) -> Result<Value> {
    match request {
        IntegrationRequest::ListModels(request) => context.query(*request),
        IntegrationRequest::AddModel(request) => context.change(*request),
        IntegrationRequest::PullModel(request) => context.change(*request),
        IntegrationRequest::RemoveModel(request) => context.change(*request),
        IntegrationRequest::ListFunctions(request) => context.query(*request),
        IntegrationRequest::AddFunction(request) => context.change(*request),
        IntegrationRequest::RemoveFunction(request) => context.change(*request),
        IntegrationRequest::ListBuckets(request) => context.query(*request),
        IntegrationRequest::AddBucket(request) => context.change(*request),
        IntegrationRequest::RemoveBucket(request) => context.change(*request),
    }
}
