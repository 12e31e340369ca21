//! Keeps a commit invisible until it is durable, for [`innodb_library::commits`].
//!
//! A transaction keeps its locks during the one wait that decides it: the binlog's sync, or else a wait in the middle of InnoDB's commit
//! (`innodb`).

mod archives;
mod foreign_keys;
mod innodb;
mod tracking;

use std::io;

pub(crate) use foreign_keys::linked_tables;
use innodb_library::commits::settings;
use innodb_messages::Role;
use innodb_messages::early_release::{PLUGIN, PLUGIN_DESCRIPTION};

use crate::plugins;

/// Must run before MySQL's `main`, and after the other hooks around statements are installed.
pub(crate) fn install(role: Role) -> io::Result<()> {
    innodb::skip_syncs_before_the_binlog()?;
    if role == Role::Reader {
        return Ok(());
    }
    innodb::install()?;
    tracking::install()
}

/// Must run after MySQL's static data is complete, and before it registers its plugins.
pub(crate) fn define_variables() {
    plugins::add_variables(PLUGIN, PLUGIN_DESCRIPTION, settings::declare().cast());
}
