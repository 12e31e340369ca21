//! The part of the SNS API that events and alarms need: topics whose subscribers are URLs.

mod subscribers;
mod topics;

use api_service::Action;

/// The actions of SNS.
pub const ACTIONS: &[&[Action]] = &[topics::ACTIONS, subscribers::ACTIONS];
