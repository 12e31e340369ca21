//! Where an instance of MySQL has its things.

use crate::programs::Programs;
use crate::settings::Settings;

/// Where in the cluster's directory the library is that MySQL loads.
pub const LIBRARY: &str = "lib/borealis-mysql.so";

/// The configuration of an instance.
pub type Config = compute_innodb::config::Config<Programs>;

/// An instance's settings, as the files have them now.
pub(crate) fn settings(config: &Config) -> Result<Settings, String> {
    Settings::read_with(&config.server, &config.directory, None, &(config.settings)())
}
