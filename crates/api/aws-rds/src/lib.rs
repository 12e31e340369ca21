//! Translates the RDS API to the typed operations.

mod aspect;
mod aspects;
mod automated_backups;
mod backtracks;
mod catalog;
mod certificates;
mod clusters;
mod db_cluster;
mod endpoints;
mod events;
mod exports;
mod instances;
mod inventory;
mod logs;
pub mod lookup;
mod maintenance;
mod matching;
mod names;
mod parameter_groups;
mod records;
mod restores;
mod snapshots;
mod store;
mod subnet_groups;
mod subscriptions;
mod tag_sets;
mod tags;
mod tasks;
mod unsupported;

use std::sync::Arc;

use anyhow::Result;
use api_service::{Action, Host};

/// The actions of RDS.
pub const ACTIONS: &[&[Action]] = &[
    automated_backups::ACTIONS,
    backtracks::ACTIONS,
    catalog::ACTIONS,
    certificates::ACTIONS,
    clusters::ACTIONS,
    endpoints::ACTIONS,
    events::ACTIONS,
    exports::ACTIONS,
    instances::ACTIONS,
    logs::ACTIONS,
    maintenance::ACTIONS,
    parameter_groups::ACTIONS,
    restores::ACTIONS,
    snapshots::ACTIONS,
    subnet_groups::ACTIONS,
    subscriptions::ACTIONS,
    tags::ACTIONS,
    unsupported::ACTIONS,
];

/// Starts the background work.
pub fn start(_host: &Arc<Host>) -> Result<()> {
    Ok(())
}
