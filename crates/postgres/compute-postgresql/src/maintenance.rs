//! What an operator asks of a running PostgreSQL. Everything here blocks, and works only within the instance process.

pub mod account;
pub(crate) mod activity;
pub mod master_user;
mod pending_restart;
pub mod rotation;
pub(crate) mod session;
pub mod statistics;
mod trial_start;
mod verifier;

use std::io;

use wire_format::broker::drain_login;
use wire_format::feed::Drain;

use crate::config::InstanceConfig;
use crate::managed_settings;
pub use pending_restart::PendingRestart;
use session::Session;
pub use trial_start::trial_start;

/// Makes the server read its settings files again. Sessions that begin afterwards have the new values.
pub fn reload(config: &InstanceConfig) -> io::Result<()> {
    managed_settings::refresh(config, &managed_settings::of_running_server(config))?;
    Session::open(config)?.execute("SELECT pg_reload_conf()")
}

/// Lets running transactions end and then holds new ones, as before a planned failover.
pub fn drain(config: &InstanceConfig) -> io::Result<()> {
    for step in [Drain::Finish, Drain::Hold] {
        Session::log_in(config, drain_login(step), &[("replication", "true")])?;
    }
    Ok(())
}
