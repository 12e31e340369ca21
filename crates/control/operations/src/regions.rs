//! Operations on the set of regions, and the work that agents do for them.

mod access_rules;
mod admission;
pub(crate) mod announcement;
pub(crate) mod attachment;
pub(crate) mod databases;
mod invitation;
mod peers;
pub(crate) mod protocol;
pub(crate) mod seeding;
mod service;

use anyhow::Result;
use control_api::regions::RegionRequest;
use serde_json::Value;

use crate::context::Context;
pub use access_rules::AccessRules;
pub use admission::answer_join;
pub use announcement::Announcer;
pub use service::answer_peer;

pub(crate) fn dispatch(context: &Context<'_>, request: RegionRequest) -> Result<Value> {
    match request {
        RegionRequest::InviteRegion(request) => context.change(*request),
        RegionRequest::CreateGlobalDatabase(request) => context.change(*request),
        RegionRequest::AttachCluster(request) => context.change(*request),
        RegionRequest::ListPeers(request) => context.query(*request),
        RegionRequest::ForgetRegion(request) => context.change(*request),
    }
}
