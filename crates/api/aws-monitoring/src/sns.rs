//! The SNS API.

use api_service::Action;

/// The actions of SNS.
pub const ACTIONS: &[&[Action]] = &[];
