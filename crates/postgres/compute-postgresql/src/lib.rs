//! PostgreSQL's half of the instance process: all that [`compute`] asks of an engine.
//!
//! | module | job |
//! |---|---|
//! | `database`, `launched` | PostgreSQL on this host, and one run of it |
//! | `server`, `standby` | a run as the writer, and as a reader |
//! | `starting_point`, `standby_feed` | what a reader starts with, and the stream to its walreceiver |
//! | [`config`], [`settings`] | the instance's configuration, and PostgreSQL's |
//! | [`settings_files`], [`user_settings`], [`managed_settings`] | what users tell PostgreSQL |
//! | [`settings_check`], [`settings_that_worked`] | whether it takes that, and what it took last |
//! | `derived_settings`, `first_start` | settings that a start needs, and what the first start on a fork changes |
//! | [`import`], `first_contents` | what a new volume begins with |
//! | [`data_files`], [`export`], [`standalone`] | a stock data directory: read, written, and changed in single-user mode |
//! | [`state`], `log_end`, `last_page` | PostgreSQL's state as of the volume's end |
//! | [`upgrade`] | the conversion of the system catalogs to another major version |
//! | `chain`, [`log_export`] | records onto WAL pages again, and the log as WAL files |
//! | `data_directory`, `inheritance` | the bootstrap data directory on disk, and what one data directory leaves to the next |
//! | `cache`, `memory`, `resizer` | the page cache's memory, which outlives PostgreSQL; the sizes at a start, and while it runs |
//! | `postgresql`, `postgresql_log`, `log_severity`, `redaction`, `shared_memory` | the process tree, what it writes, and what it leaves behind |
//! | [`maintenance`] | reloads, pending restarts and password resets, in a session that needs no account |
//! | `replication`, `channel`, `wal_reader` | the connection to the walsender, the channel to the backends, and the WAL files |
//! | `slots`, `stored_wal` | logical replication slots in the catalog, and older WAL for their decoders |
//! | `first_flush`, `flush`, `catalog` | from WAL to flushes, and what it does to the catalog |

mod async_commits;
mod cache;
mod catalog;
mod chain;
mod channel;
pub mod config;
mod data_directory;
pub mod data_files;
mod database;
mod derived_settings;
pub mod export;
mod first_contents;
mod first_flush;
mod first_start;
mod flush;
mod global_files;
pub mod import;
mod inheritance;
mod last_page;
mod launched;
mod log_end;
pub mod log_export;
mod log_severity;
pub mod maintenance;
pub mod managed_settings;
mod memory;
mod postgresql;
mod postgresql_log;
mod redaction;
mod replication;
mod resizer;
mod server;
mod server_keys;
pub mod settings;
pub mod settings_check;
pub mod settings_files;
pub mod settings_that_worked;
mod shared_memory;
mod slots;
pub mod standalone;
mod standby;
mod standby_feed;
mod starting_point;
pub mod state;
mod stored_wal;
mod unlogged_key;
mod unlogged_rows;
pub mod upgrade;
pub mod user_settings;
mod wal_padding;
mod wal_reader;

pub use inheritance::note_orderly_end;
pub use log_end::copy_rules;
pub use server::log_needed_from;
pub use unlogged_rows::has_unlogged_rows;

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use compute::InstanceError;
use supervision::Daemon;
use tokio::sync::watch;

use config::InstanceConfig;
use database::PostgreSql;

/// Runs an instance of PostgreSQL until `stop` says so. Must be called on the process's main thread: the parent-death signal of
/// PostgreSQL follows it.
pub fn run(
    config: InstanceConfig,
    metrics_address: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Daemon<InstanceError> {
    Box::pin(async move {
        let fatal = |what: &str, error: &dyn std::fmt::Display| InstanceError::Fatal(format!("{what}: {error}"));
        postgresql::become_reaper().map_err(|error| fatal("become the reaper of orphaned processes", &error))?;
        let sockets = config.socket_directory();
        // The instance's folder decides who reaches the sockets.
        let make = || {
            std::fs::create_dir_all(&sockets)
                .and_then(|()| std::fs::set_permissions(&sockets, PermissionsExt::from_mode(0o755)))
        };
        server_user::impersonate(make).map_err(|error| fatal(&sockets.display().to_string(), &error))?;
        upgrade::clear_workspace(&config)
            .map_err(|error| fatal("remove what an interrupted upgrade has left", &error))?;
        let instance = config.instance().map_err(InstanceError::Fatal)?;
        let database = PostgreSql::new(config, instance.topology.clone());
        compute::run(instance, database, metrics_address, stop).await
    })
}
