//! The Performance Insights API.

use api_service::Action;

/// The actions of Performance Insights.
pub const ACTIONS: &[&[Action]] = &[];
