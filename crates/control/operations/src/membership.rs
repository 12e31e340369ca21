//! Operations on the set of hosts, and the work that agents do for them.

pub(crate) mod admission;
mod departure;
pub(crate) mod invitation;
pub(crate) mod listing;
pub(crate) mod protocol;
mod record;
mod rotation;
pub(crate) mod survival;
pub(crate) mod token;
pub mod upkeep;

use anyhow::Result;
use control_api::membership::MembershipRequest;
use serde_json::Value;

use crate::context::Context;
pub use admission::{HOSTS_MAX, answer_join};

pub(crate) fn dispatch(context: &Context<'_>, request: MembershipRequest) -> Result<Value> {
    match request {
        MembershipRequest::InviteHost(request) => context.change(*request),
        MembershipRequest::RevokeTokens(request) => context.change(*request),
        MembershipRequest::RotateAuthority(request) => context.change(*request),
        MembershipRequest::ListHosts(request) => context.query(*request),
        MembershipRequest::DrainHost(request) => context.change(*request),
        MembershipRequest::KeepHost(request) => context.change(*request),
        MembershipRequest::SetHostAddresses(request) => context.change(*request),
        MembershipRequest::RemoveHost(request) => context.change(*request),
    }
}
