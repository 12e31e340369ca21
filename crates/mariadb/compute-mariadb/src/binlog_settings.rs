//! The binlog settings that readers depend on. The library keeps `SET` from changing them.

use std::collections::BTreeMap;

use compute_innodb::options::plain_options;

use crate::config::{BINLOG_FILE_BYTES, BINLOG_RETENTION};
use crate::settings::Settings;

/// The name that follows from the default `log_basename`.
const DEFAULT_NAME: &str = "mariadb-bin";
const ON: &[&str] = &["on", "1", "true"];
const OFF: &[&str] = &["off", "0", "false"];
/// Each setting with the spellings of the only value that it may have.
const REQUIRED: [(&str, &[&str]); 11] = [
    ("binlog_format", &["row", "2"]),
    ("binlog_row_image", &["full", "2"]),
    ("binlog_alter_two_phase", OFF),
    ("binlog_do_db", &[]),
    ("binlog_ignore_db", &[]),
    ("encrypt_binlog", OFF),
    ("init_rpl_role", &["master"]),
    ("log_bin_compress", OFF),
    ("log_slave_updates", ON),
    ("replicate_same_server_id", OFF),
    ("sync_binlog", &["1"]),
];

/// A binlog that readers can follow.
pub(crate) struct BinlogSettings {
    /// The name of its files without their number.
    pub(crate) name: String,
    /// The server's arguments. A reader needs the writer's, in order to recover from the same files.
    pub(crate) arguments: Vec<String>,
}

impl BinlogSettings {
    /// The error names a setting that rules readers out.
    pub(crate) fn of(settings: &Settings) -> Result<BinlogSettings, String> {
        let values = BTreeMap::from_iter(plain_options(&settings.options));
        let disabled = settings.binlog_name.is_none().then_some(("log_bin", &[][..]));
        for (name, allowed) in REQUIRED.into_iter().chain(disabled) {
            if let Some(value) = values.get(name).filter(|value| !allowed.contains(&value.as_str())) {
                return Err(format!(
                    "readers need every row change in the binlog: remove the setting {name} = {value}"
                ));
            }
        }
        let name = settings.binlog_name.as_deref().unwrap_or(DEFAULT_NAME).to_owned();
        let mut arguments = vec![
            format!("--log-bin={name}"),
            "--binlog-format=ROW".to_owned(),
            "--log-slave-updates=1".to_owned(),
        ];
        let is_unset = |name: &str| settings.binlog_name.is_none() && !values.contains_key(name);
        if is_unset("max_binlog_size") {
            arguments.push(format!("--max-binlog-size={BINLOG_FILE_BYTES}"));
        }
        if is_unset("binlog_expire_logs_seconds") && is_unset("expire_logs_days") {
            arguments.push(format!("--binlog-expire-logs-seconds={}", BINLOG_RETENTION.as_secs()));
        }
        Ok(BinlogSettings { name, arguments })
    }
}
