//! The binlog that a writer has for its readers.

use std::collections::BTreeMap;

use crate::config::{BINLOG_FILE_BYTES, BINLOG_RETENTION};
use crate::options::plain_options;

/// The spellings of a switch that is on,
pub const ON: &[&str] = &["on", "1", "true"];
/// and of one that is off.
pub const OFF: &[&str] = &["off", "0", "false"];

/// Settings, each with the spellings of the only value that it may have.
pub type Required = [(&'static str, &'static [&'static str])];

/// A binlog that readers can follow.
pub struct BinlogSettings {
    /// The name of its files without their number.
    pub name: String,
    /// The server's arguments. A reader needs the writer's, in order to recover from the same files.
    pub arguments: Vec<String>,
}

impl BinlogSettings {
    /// `own_name` is what the lines of `options` make of `log_bin`. The error names a setting that rules readers out.
    pub fn new(
        options: &str,
        own_name: Option<&str>,
        default_name: &str,
        required: &Required,
    ) -> Result<BinlogSettings, String> {
        let values = BTreeMap::from_iter(plain_options(options));
        let disabled = own_name.is_none().then_some(("log_bin", &[][..]));
        for (name, allowed) in required.iter().copied().chain(disabled) {
            if let Some(value) = values.get(name).filter(|value| !allowed.contains(&value.as_str())) {
                return Err(format!(
                    "readers need every row change in the binlog: remove the setting {name} = {value}"
                ));
            }
        }
        let name = own_name.unwrap_or(default_name).to_owned();
        let mut arguments = vec![format!("--log-bin={name}")];
        let is_unset = |name: &str| own_name.is_none() && !values.contains_key(name);
        if is_unset("max_binlog_size") {
            arguments.push(format!("--max-binlog-size={BINLOG_FILE_BYTES}"));
        }
        if is_unset("binlog_expire_logs_seconds") && is_unset("expire_logs_days") {
            arguments.push(format!("--binlog-expire-logs-seconds={}", BINLOG_RETENTION.as_secs()));
        }
        Ok(BinlogSettings { name, arguments })
    }
}
