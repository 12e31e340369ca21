//! MariaDB as one of several writers, which Galera replicates.

mod position;
mod server;
mod start;

pub use crate::galera_settings::check_settings;
pub use innodb_messages::comparison::DIFFERENCE;
pub use position::{Position, recorded_sequence};
pub use server::Server;
pub use start::{Address, Credential, Donor, NextStart, Start, check_installed};
