//! Operations on storage nodes and volumes.

mod metadata;
mod nodes;
mod relocation;
mod retention;
mod scrub;
mod usage;

use anyhow::Result;
use control_api::storage::StorageRequest;
use serde_json::Value;

use crate::context::Context;
pub(crate) use nodes::{intact_segments, segments};
pub(crate) use retention::set_retention;

pub(crate) fn dispatch(context: &Context<'_>, request: StorageRequest) -> Result<Value> {
    match request {
        StorageRequest::ListStorageNodes(request) => context.query(*request),
        StorageRequest::MeasureStorageUsage(request) => context.query(*request),
        StorageRequest::AddStorageNode(request) => context.change(*request),
        StorageRequest::ReplaceStorageNode(request) => context.change(*request),
        StorageRequest::DrainStorageNode(request) => context.change(*request),
        StorageRequest::KeepStorageNode(request) => context.change(*request),
        StorageRequest::RemoveStorageNode(request) => context.change(*request),
        StorageRequest::ScrubStorage(request) => context.change(*request),
        StorageRequest::DescribeMetadata(request) => context.query(*request),
        StorageRequest::DiscardSecrets(request) => context.change(*request),
        StorageRequest::RecoverMetadata(request) => context.change(*request),
        StorageRequest::GetRetention(request) => context.query(*request),
        StorageRequest::SetRetention(request) => context.change(*request),
    }
}
