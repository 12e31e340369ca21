//! The settings that a cluster with several writers cannot have.

use std::collections::BTreeMap;

use compute_innodb::options::plain_options;
use mariadb_messages::galera::is_fixed_setting;

use crate::settings::{FILE, Settings};

/// For how many milliseconds a writer may be silent before the others exclude it.
const TIMEOUT: &str = "borealis_writer_timeout_ms";
const TIMEOUT_MS_DEFAULT: u32 = 800;
const TIMEOUT_MS: std::ops::RangeInclusive<u32> = 600..=60_000;

/// The value of [`TIMEOUT`].
pub(crate) fn timeout_ms(settings: &Settings) -> Result<u32, String> {
    let Some((_, value)) = plain_options(&settings.options)
        .filter(|(name, _)| name == TIMEOUT)
        .last()
    else {
        return Ok(TIMEOUT_MS_DEFAULT);
    };
    let timeout = value.parse().ok().filter(|ms| TIMEOUT_MS.contains(ms));
    timeout.ok_or_else(|| {
        format!(
            "{FILE}: {TIMEOUT} is from {} to {}, not {value:?}",
            TIMEOUT_MS.start(),
            TIMEOUT_MS.end()
        )
    })
}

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
    timeout_ms(settings).map(drop)
}
