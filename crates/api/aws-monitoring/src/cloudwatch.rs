//! The CloudWatch API: the metric history and the alarms.

mod alarm_changes;
mod alarm_listing;
mod dimensions;
mod metrics;
mod vocabulary;

use api_service::Action;

/// The actions of CloudWatch.
pub const ACTIONS: &[&[Action]] = &[metrics::ACTIONS, alarm_changes::ACTIONS, alarm_listing::ACTIONS];
