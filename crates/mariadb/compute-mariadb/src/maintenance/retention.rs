//! The binlog retention period of `mysql.rds_set_configuration`, which overrides `binlog_expire_logs_seconds`.

use compute_innodb::config::BINLOG_RETENTION;
use compute_innodb::maintenance::procedures;
use compute_innodb::options::{plain_options, size};

/// A statement that applies the period. If that is null, it applies the expression `seconds`.
pub(super) fn application(seconds: &str) -> String {
    let [is_stored, hours] = procedures::retention();
    format!(
        "IF {is_stored} THEN SET GLOBAL binlog_expire_logs_seconds = CAST(IFNULL(3600 * {hours}, {seconds}) AS UNSIGNED); END IF"
    )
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
