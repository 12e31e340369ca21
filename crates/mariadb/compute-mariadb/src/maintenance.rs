//! What an operator asks of a running MariaDB. Everything here blocks.

pub mod account;
pub(crate) mod activity;
mod built_ins;
mod live_settings;
pub mod master_user;
mod procedures;
mod retention;
mod risks;
pub mod rotation;
pub(crate) mod upkeep;

use std::io;
use std::path::Path;

use compute_innodb::maintenance::Session;

pub use live_settings::{LiveSettings, option_name};
pub use risks::tables_at_risk;

/// Galera is on already. Only the global form also registers a local session with it.
const REPLICATE: &str = "SET GLOBAL wsrep_on = ON";

/// A session for changes of accounts, which all writers of a cluster need.
pub fn replicated_session(folder: &Path) -> Session {
    Session::of(folder).with_prelude(folder.join(mariadb_messages::galera::SOCKET), REPLICATE)
}

/// Whether the server in this folder is one of several writers.
pub fn has_other_writers(folder: &Path) -> io::Result<bool> {
    folder.join(mariadb_messages::galera::SOCKET).try_exists()
}

/// Makes the Galera server in this folder the majority. All other writers must be fenced.
pub async fn continue_alone(folder: &Path) -> io::Result<()> {
    let (session, statement) = (
        Session::of(folder),
        "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=yes'",
    );
    tokio::task::spawn_blocking(move || session.run(&[statement]).map(drop)).await?
}
