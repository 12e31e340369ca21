//! `borealis config`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::hosts::{
    Activation, ConfigEntry, GetConfig, ListConfig, LogFormat, ResetConfig, SetConfig, Setting, SettingKey,
};
use control_api::{error, word};

use super::values;
use crate::owner::continue_as_owner;
use crate::session::Session;

const EXAMPLES: &str = "\
The database engine's own settings are in DIR/postgresql.conf, mariadb.cnf or mysql.cnf. `borealis up --port` changes the port, and
`borealis reader` the number of readers. Most settings can also be changed while the directory is down.

Examples:
  borealis config get
  borealis config set failure-timeout 10s
  borealis config set allow 10.0.0.0/24,10.0.1.7
  borealis config reset replace-after";

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Show all settings.
    List,
    /// Show the value of one setting, or all settings.
    Get {
        /// The setting [default: all]
        key: Option<String>,
    },
    /// Change a setting, and report when the change takes effect.
    #[command(after_help = help())]
    Set {
        /// The setting.
        key: String,
        /// A duration such as 90s or never, a size such as 10GB, on or off, or a list such as a,b or none.
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Change a setting back to its default.
    Reset {
        /// The setting.
        key: String,
    },
}

/// The table of settings, and examples.
pub fn help() -> String {
    let row = |key: &SettingKey| {
        let definition = key.definition();
        format!("  {:<24}{}\n", definition.key, definition.description)
    };
    format!(
        "Settings:\n{}\n{EXAMPLES}",
        SettingKey::ALL.iter().map(row).collect::<String>()
    )
}

pub fn run(session: &Session, command: Option<ConfigCommand>) -> Result<ExitCode> {
    match command.unwrap_or(ConfigCommand::List) {
        ConfigCommand::List | ConfigCommand::Get { key: None } => {
            session.run(ListConfig, |entries| print_table(session, entries))
        }
        ConfigCommand::Get { key: Some(key) } => session.run(GetConfig { key: key.parse()? }, |entry| {
            println!("{}", shown(&entry.setting))
        }),
        ConfigCommand::Set { key, value } => {
            let key: SettingKey = key.parse()?;
            let invalid =
                |forms| error!(InvalidArgument, "invalid value {value:?} for {}", word(&key); "expected {forms}");
            let setting = parse(key, &value).map_err(invalid)?;
            continue_as_owner(&session.directory)?;
            session.run(SetConfig { setting }, |entry| print_change(session, entry))
        }
        ConfigCommand::Reset { key } => {
            let key = key.parse()?;
            continue_as_owner(&session.directory)?;
            session.run(ResetConfig { key }, |entry| print_change(session, entry))
        }
    }
}

/// Reads a value as `up` reads the option of the same name. The error names the accepted forms.
fn parse(key: SettingKey, text: &str) -> Result<Setting, String> {
    let list = || values::list(text.split(',').map(str::to_owned).collect());
    let explicit = Some(text.trim()).filter(|text| !text.eq_ignore_ascii_case("auto"));
    let optional = Some(text.trim().to_owned()).filter(|text| !text.is_empty() && !text.eq_ignore_ascii_case("none"));
    Ok(match key {
        SettingKey::FailureTimeout => Setting::FailureTimeout(values::timeout(text)?.seconds),
        SettingKey::ReplaceAfter => Setting::ReplaceAfter(values::timeout(text)?.seconds),
        SettingKey::Isolation => Setting::Isolation(values::on_or_off(text)?),
        SettingKey::Rebalancing => Setting::Rebalancing(values::on_or_off(text)?),
        SettingKey::MysqlServer => Setting::MysqlServer(text.trim().parse().map_err(|_| "mariadb or mysql")?),
        SettingKey::LogFormat => Setting::LogFormat(match text.trim().to_lowercase().as_str() {
            "text" => LogFormat::Text,
            "json" => LogFormat::Json,
            _ => return Err("text or json".to_owned()),
        }),
        SettingKey::InstanceMemory => Setting::InstanceMemory(explicit.map(values::size).transpose()?),
        SettingKey::Cgroup => Setting::Cgroup(explicit.map(str::to_owned)),
        SettingKey::ApiPort => Setting::ApiPort(explicit.map(str::parse).transpose().map_err(|_| "a port, or auto")?),
        SettingKey::ApiRemote => Setting::ApiRemote(values::on_or_off(text)?),
        SettingKey::ApiRegion => Setting::ApiRegion(text.trim().to_lowercase()),
        SettingKey::AuditRetention => Setting::AuditRetention(values::seconds(text).ok_or("a duration such as 90d")?),
        SettingKey::AuditMaxSize => Setting::AuditMaxSize(values::size(text)?),
        SettingKey::GlobalTransferRate => Setting::GlobalTransferRate(values::size(text.trim_end_matches("/s"))?),
        SettingKey::Listen => Setting::Listen(list()),
        SettingKey::Advertise => Setting::Advertise(list()),
        SettingKey::Allow => Setting::Allow(list()),
        SettingKey::EndpointAllow => Setting::EndpointAllow(list()),
        SettingKey::EndpointAddresses => Setting::EndpointAddresses(list()),
        SettingKey::EndpointRange => Setting::EndpointRange(optional),
        SettingKey::EndpointDomain => Setting::EndpointDomain(optional),
        SettingKey::EndpointPort => {
            Setting::EndpointPort(explicit.map(str::parse).transpose().map_err(|_| "a port, or auto")?)
        }
        SettingKey::PublicAccess => Setting::PublicAccess(values::on_or_off(text)?),
        SettingKey::RequireTls => Setting::RequireTls(values::on_or_off(text)?),
        SettingKey::IamAuthentication => Setting::IamAuthentication(values::on_or_off(text)?),
        SettingKey::Retention => Setting::Retention(values::retention(text)?),
        SettingKey::CacheDisk => Setting::CacheDisk(values::size(text)?),
        SettingKey::Pooling => Setting::Pooling(values::on_or_off(text)?),
        SettingKey::MaxClientConnections => Setting::MaxClientConnections(text.trim().parse().map_err(|_| "a number")?),
        SettingKey::ReaderFallback => Setting::ReaderFallback(values::on_or_off(text)?),
    })
}

/// The value in a form that [`parse`] accepts.
fn shown(setting: &Setting) -> String {
    match setting {
        Setting::FailureTimeout(None) | Setting::ReplaceAfter(None) => "never".to_owned(),
        Setting::FailureTimeout(Some(seconds)) | Setting::ReplaceAfter(Some(seconds)) | Setting::Retention(seconds) => {
            in_largest_unit(*seconds, &[(3600, "h"), (60, "m"), (1, "s")])
        }
        Setting::AuditRetention(seconds) => in_largest_unit(*seconds, &[(24 * 3600, "d"), (3600, "h"), (1, "s")]),
        Setting::CacheDisk(bytes)
        | Setting::AuditMaxSize(bytes)
        | Setting::GlobalTransferRate(bytes)
        | Setting::InstanceMemory(Some(bytes)) => in_largest_unit(
            *bytes,
            &[(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")],
        ),
        Setting::Rebalancing(is_on)
        | Setting::ApiRemote(is_on)
        | Setting::Isolation(is_on)
        | Setting::RequireTls(is_on)
        | Setting::PublicAccess(is_on)
        | Setting::IamAuthentication(is_on)
        | Setting::Pooling(is_on)
        | Setting::ReaderFallback(is_on) => if *is_on { "on" } else { "off" }.to_owned(),
        Setting::Listen(items)
        | Setting::Advertise(items)
        | Setting::Allow(items)
        | Setting::EndpointAllow(items)
        | Setting::EndpointAddresses(items) => match items.is_empty() {
            true => "none".to_owned(),
            false => items.join(","),
        },
        Setting::EndpointRange(text) | Setting::EndpointDomain(text) => text.clone().unwrap_or("none".to_owned()),
        Setting::ApiPort(port) | Setting::EndpointPort(port) => port.map_or("auto".to_owned(), |port| port.to_string()),
        Setting::InstanceMemory(None) | Setting::Cgroup(None) => "auto".to_owned(),
        Setting::ApiRegion(text) | Setting::Cgroup(Some(text)) => text.clone(),
        Setting::LogFormat(format) => word(format),
        Setting::MysqlServer(engine) => word(engine),
        Setting::MaxClientConnections(count) => count.to_string(),
    }
}

/// The amount in the first unit that divides it.
fn in_largest_unit(amount: u64, units: &[(u64, &str)]) -> String {
    match units
        .iter()
        .find(|(size, _)| amount != 0 && amount.is_multiple_of(*size))
    {
        Some((size, unit)) => format!("{}{unit}", amount / size),
        None => amount.to_string(),
    }
}

fn when(session: &Session, activation: Activation) -> String {
    let cluster = session
        .cluster
        .as_ref()
        .map(|name| format!(" --cluster {name}"))
        .unwrap_or_default();
    match activation {
        Activation::Immediately => "immediately".to_owned(),
        Activation::InstanceRestart => format!("after `borealis restart{cluster}`"),
        Activation::ProxyRestart => format!("after `borealis restart proxy{cluster}`"),
        Activation::ApiRestart => "after `borealis restart api`".to_owned(),
        Activation::NextStart => "when `borealis up` next starts the cluster".to_owned(),
    }
}

fn print_table(session: &Session, entries: &[ConfigEntry]) {
    let width = entries
        .iter()
        .map(|entry| shown(&entry.setting).len())
        .fold("VALUE".len(), usize::max);
    println!(
        "{:<24}{:<width$}  {:<9}A CHANGE TAKES EFFECT",
        "SETTING", "VALUE", "SCOPE"
    );
    for entry in entries {
        let (key, value, scope) = (word(&entry.setting.key()), shown(&entry.setting), word(&entry.scope));
        println!(
            "{key:<24}{value:<width$}  {scope:<9}{}",
            when(session, entry.takes_effect)
        );
    }
}

fn print_change(session: &Session, entry: &ConfigEntry) {
    let (key, value) = (word(&entry.setting.key()), shown(&entry.setting));
    println!(
        "{key} is set to {value}; this takes effect {}",
        when(session, entry.takes_effect)
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shown_value_can_be_set_again() {
        for (key, text) in [
            ("failure-timeout", "never"),
            ("replace-after", "90s"),
            ("retention", "0"),
            ("retention", "72h"),
            ("cache-disk", "1536MiB"),
            ("cache-disk", "1025"),
            ("allow", "none"),
            ("listen", "::1,127.0.0.2"),
            ("pooling", "off"),
            ("log-format", "json"),
            ("max-client-connections", "7"),
        ] {
            let key: SettingKey = key.parse().expect(key);
            let setting = parse(key, text).expect(text);
            assert_eq!((setting.key(), shown(&setting).as_str()), (key, text));
        }
    }
}
