//! MySQL's half of the instance process: all that [`compute`] asks of an engine, on top of [`compute_innodb`].
//!
//! | module | job |
//! |---|---|
//! | `database`, `server` | MySQL on this host, and one run of it |
//! | [`programs`], [`config`], [`settings`] | where things are, and what MySQL is told |
//! | `import`, `time_zones` | what a new volume begins with |
//! | `first_start` | what the first start on a fork changes |
//! | `flush` | from InnoDB's log to flushes |
//! | `metadata` | the counters that only the log has |
//! | `replica` | how a reader applies the binlog |
//! | `accounts`, [`maintenance`] | the accounts and procedures that Borealis manages; reloads, resets and rotations |
//! | `server_log` | what `mysqld` says |

mod accounts;
pub mod config;
mod database;
mod first_start;
mod flush;
mod import;
pub mod maintenance;
mod metadata;
pub mod programs;
mod replica;
pub mod rsa_keys;
mod server;
mod server_log;
pub mod settings;
mod time_zones;

use std::net::SocketAddr;

use compute::InstanceError;
use compute::config::Instance;
use supervision::Daemon;
use tokio::sync::watch;

use config::Config;
use database::MySql;

/// Runs an instance of MySQL until `stop` says so. Must be called on the process's main thread: the parent-death signal of MySQL
/// follows it.
pub fn run(
    instance: Instance,
    config: Config,
    metrics_address: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Daemon<InstanceError> {
    Box::pin(async move {
        let (folder, database) = (config.folder(), MySql::new(config, &instance));
        let ended = tokio::select! {
            ended = compute::run(instance, database, metrics_address, stop) => ended,
            never = maintenance::upkeep::run(&folder) => match never {},
        };
        compute_innodb::local::remove_all(&folder);
        ended
    })
}
