//! The binlog retention period of `mysql.rds_set_configuration`, which overrides `binlog_expire_logs_seconds`.
//!
//! It is stored as a view of a constant. Unlike a changed row, that statement succeeds on every replica, even outside of Borealis.

use compute_innodb::options::{plain_options, size};
use mariadb_messages::maintenance::RETENTION_VIEW;

use crate::config::BINLOG_RETENTION;

/// A statement that runs another one if a period was ever set. That one gets an expression for the hours, which may be null.
pub(super) fn if_stored(statement: impl FnOnce(&str) -> String) -> String {
    format!(
        "IF EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = '{RETENTION_VIEW}') \
         THEN {}; END IF",
        statement(&format!("(SELECT hours FROM mysql.{RETENTION_VIEW})"))
    )
}

/// A statement that applies the period. If that is null, it applies the expression `seconds`.
pub(super) fn application(seconds: &str) -> String {
    if_stored(|hours| {
        format!("SET GLOBAL binlog_expire_logs_seconds = CAST(IFNULL(3600 * {hours}, {seconds}) AS UNSIGNED)")
    })
}

/// The expiry that these lines `--name[=value]` set.
pub(super) fn configured_seconds(options: &str) -> u64 {
    let seconds = |(name, value): (String, String)| match name.as_str() {
        "binlog_expire_logs_seconds" => size(&value),
        "expire_logs_days" => Some((value.parse::<f64>().ok()? * 86_400.0) as u64),
        _ => None,
    };
    // Without `log_bin` in the settings, a binlog exists only for the readers.
    let default = if plain_options(options).any(|(name, _)| name == "log_bin") {
        0
    } else {
        BINLOG_RETENTION.as_secs()
    };
    plain_options(options).filter_map(seconds).last().unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_both_options_is_the_configured_expiry() {
        assert_eq!(configured_seconds("--log_bin\n"), 0);
        assert_eq!(
            configured_seconds("--binlog_expire_logs_seconds=9\n--expire-logs-days=0.5\n"),
            43_200
        );
    }
}
