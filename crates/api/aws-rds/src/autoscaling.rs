//! The Application Auto Scaling API for the number of a cluster's readers.
//!
//! A cluster is a scalable target while its reader autoscaling is on, and each metric that it tracks is a scaling policy.

mod activities;
mod policies;
pub(crate) mod resource;
mod targets;

use api_service::Action;

/// The actions of Application Auto Scaling.
pub const AUTOSCALING_ACTIONS: &[&[Action]] = &[targets::ACTIONS, policies::ACTIONS, activities::ACTIONS];
