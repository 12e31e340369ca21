//! Operations on a global database. The instance that holds the cluster's epoch carries them out, or passes them to another region.

pub(crate) mod description;
pub(crate) mod instance;
mod promotion;
mod removal;
pub(crate) mod restrictions;
pub(crate) mod settings;
mod standing;

use anyhow::Result;
use control_api::global::GlobalRequest;
use serde_json::Value;

use crate::context::Context;

pub(crate) fn dispatch(context: &Context<'_>, request: GlobalRequest) -> Result<Value> {
    match request {
        GlobalRequest::DescribeGlobalDatabase(request) => context.query(*request),
        GlobalRequest::SwitchOverToRegion(request) => context.change(*request),
        GlobalRequest::CancelSwitchover(request) => context.change(*request),
        GlobalRequest::FailOverToRegion(request) => context.change(*request),
        GlobalRequest::RemoveRegion(request) => context.change(*request),
        GlobalRequest::SetRpo(request) => context.change(*request),
        GlobalRequest::RenameGlobalDatabase(request) => context.change(*request),
        GlobalRequest::ProtectGlobalDatabase(request) => context.change(*request),
    }
}
