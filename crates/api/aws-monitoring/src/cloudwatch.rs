//! The CloudWatch API.

use api_service::Action;

/// The actions of CloudWatch.
pub const ACTIONS: &[&[Action]] = &[];
