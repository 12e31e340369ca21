//! The settings that a cluster with several writers cannot have.

use std::collections::BTreeMap;

use mariadb_messages::galera::is_fixed_setting;

use crate::settings::{FILE, Settings, plain_options};

/// Refuses the settings with which the writers would differ, or that they would ignore.
pub fn check_settings(settings: &Settings) -> Result<(), String> {
    let last = BTreeMap::from_iter(plain_options(&settings.options));
    for (name, value) in &last {
        let reason = match (name.as_str(), value.as_str()) {
            ("log_bin" | "event_scheduler", "off") | ("event_scheduler", "0" | "disabled") | ("init_file", "") => {
                continue;
            }
            ("binlog_format", "row") | ("innodb_autoinc_lock_mode", "2") => {
                continue;
            }
            ("log_bin", _) => "each writer would have another binlog",
            ("event_scheduler" | "init_file", _) => "its statements would run once on each writer",
            ("binlog_do_db" | "binlog_ignore_db" | "innodb_autoinc_lock_mode", _) => "the writers could differ",
            _ if is_fixed_setting(name) => "the writers could differ",
            _ => continue,
        };
        return Err(format!(
            "{FILE}: {name} cannot be set with several writers, because {reason}; remove it"
        ));
    }
    Ok(())
}
