//! Translates the RDS API to the typed operations.

mod addresses;
mod aspect;
mod aspects;
mod backup_tasks;
mod backups;
mod catalog;
mod certificates;
mod clusters;
mod creation;
mod db_cluster;
mod descriptions;
mod endpoints;
mod engine_versions;
mod events;
mod health;
mod instance_classes;
mod instances;
mod inventory;
mod logs;
pub mod lookup;
mod maintenance;
mod maintenance_window;
mod master_user;
mod matching;
mod names;
mod network;
mod options;
mod parameter_groups;
mod progress;
mod records;
mod restores;
mod steps;
mod store;
mod subnet_groups;
mod subscriptions;
mod tag_sets;
mod tags;
mod tasks;
mod unsupported;
mod worker;
mod zones;

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of RDS.
pub const ACTIONS: &[&[Action]] = &[
    backups::automated::ACTIONS,
    backups::backtracks::ACTIONS,
    backups::exports::ACTIONS,
    backups::snapshots::ACTIONS,
    catalog::ACTIONS,
    certificates::ACTIONS,
    clusters::ACTIONS,
    endpoints::ACTIONS,
    events::ACTIONS,
    instances::ACTIONS,
    logs::ACTIONS,
    maintenance::ACTIONS,
    parameter_groups::ACTIONS,
    restores::ACTIONS,
    subnet_groups::ACTIONS,
    subscriptions::ACTIONS,
    tags::ACTIONS,
    unsupported::ACTIONS,
];

/// Starts the background work.
pub fn start(host: &Arc<Host>) -> Result<()> {
    maintenance::start(host)?;
    subscriptions::start(host)?;
    backups::upkeep::start(host)?;
    worker::start(host)
}
