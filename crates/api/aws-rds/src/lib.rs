//! Translates the RDS API to the typed operations.
//!
//! `model` is the bottom layer. The features (`backups`, `configuration`, `global`, `networking`, `master_user`) build on it, and each implements
//! `Aspect` for its share of the actions on clusters and instances. `lifecycle` validates those actions and records their tasks, and
//! `queue` runs the tasks. `autoscaling` serves Application Auto Scaling, whose only resources are the clusters.
//!
//! Invariant: what Borealis knows is derived from it for each request, so the command line and the API can change the same cluster.

mod autoscaling;
mod backups;
pub mod config;
mod configuration;
mod encryption;
mod events;
mod global;
mod iam;
mod lifecycle;
mod logs;
pub mod lookup;
mod master_user;
mod model;
mod networking;
pub mod owners;
mod proxies;
mod queue;
mod secret_rotation;
mod subscriptions;
mod unsupported;

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

pub use autoscaling::AUTOSCALING_ACTIONS;
pub use secret_rotation::SECRET_ACTIONS;

/// The actions of RDS.
pub const ACTIONS: &[&[Action]] = &[
    backups::automated::ACTIONS,
    backups::backtracks::ACTIONS,
    backups::exports::ACTIONS,
    backups::snapshots::ACTIONS,
    configuration::catalog::ACTIONS,
    configuration::maintenance::ACTIONS,
    configuration::parameter_groups::ACTIONS,
    events::ACTIONS,
    global::actions::ACTIONS,
    lifecycle::clusters::ACTIONS,
    lifecycle::instances::ACTIONS,
    lifecycle::restores::ACTIONS,
    lifecycle::tags::ACTIONS,
    logs::ACTIONS,
    networking::certificates::ACTIONS,
    networking::endpoints::ACTIONS,
    networking::subnet_groups::ACTIONS,
    proxies::actions::ACTIONS,
    proxies::endpoints::ACTIONS,
    proxies::targets::ACTIONS,
    subscriptions::ACTIONS,
    unsupported::ACTIONS,
];

/// Starts the background work.
pub fn start(host: &Arc<Host>) -> Result<()> {
    configuration::maintenance::start(host)?;
    networking::instance_endpoints::start(host)?;
    proxies::enforcement::start(host)?;
    secret_rotation::start(host)?;
    subscriptions::start(host)?;
    backups::upkeep::start(host)?;
    queue::worker::start(host)
}
