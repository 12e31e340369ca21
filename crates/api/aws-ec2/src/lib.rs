//! The part of the EC2 API that database clusters need: security groups and subnets.
//!
//! The inbound rules of a cluster's security groups become its setting `endpoint-allow`. The VPC and its subnets are fixed names for
//! the directory and its three zones.

pub mod attachments;
mod groups;
mod listing;
mod permissions;
mod rules;
mod state;
mod tags;
pub mod vpc;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_service::{Action, Host};

pub use state::{Attachment, DEFAULT_GROUP_ID};

/// The actions of EC2.
pub const ACTIONS: &[&[Action]] = &[groups::ACTIONS, rules::ACTIONS, tags::ACTIONS, vpc::ACTIONS];

/// How soon rules are applied that a crash or an unavailable cluster has left pending.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Starts the background work.
pub fn start(host: &Arc<Host>) -> Result<()> {
    host.every("security-groups", RETRY_PAUSE, |host| match host.is_coordinator() {
        true => attachments::apply_pending(host),
        false => Ok(()),
    })
}
