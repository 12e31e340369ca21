//! The database engines by name, and what is simply so of each. What they do differently stands in `engines`.

use anyhow::{Result, bail};
pub use control_api::engine::EngineName;
use rustix::process::Signal;
use units::EngineId;

use crate::network::Network;

/// What not every engine has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    Readers,
    Psql,
    Initdb,
    CacheDisk,
    LentClients,
    LogExport,
    SnapshotExport,
    SettingsHistory,
}

/// What is simply so of an engine.
pub struct Facts {
    /// As people write it.
    pub title: &'static str,
    pub id: EngineId,
    /// What `kill writer` hits.
    pub process: &'static str,
    pub usual_port: u16,
    pub protocol: proxy::Protocol,
    /// A URL is the first of these, a password, a host and the second.
    url: [&'static str; 2],
    /// Ends the URL of an endpoint that requires TLS.
    verified_tls: &'static str,
    /// What a clone must not do a second time.
    pub jobs: &'static str,
    /// What has a server read its rules for clients anew, if those are a file.
    pub reload_signal: Option<Signal>,
    /// Only a shutdown makes all that its clients have seen durable, such as sequence values. A planned failover begins with one.
    pub shuts_down_for_failover: bool,
    /// With what to say about each.
    lacks: &'static [(Feature, &'static str)],
}

static POSTGRESQL: Facts = Facts {
    title: "PostgreSQL",
    id: EngineId::POSTGRESQL_15,
    process: "postmaster",
    usual_port: 5433,
    protocol: proxy::Protocol::Postgresql,
    url: ["postgres://postgres", "/postgres"],
    verified_tls: "?sslmode=verify-full",
    jobs: "subscriptions and pg_cron",
    reload_signal: Some(Signal::HUP),
    shuts_down_for_failover: false,
    lacks: &[],
};

static MARIADB: Facts = Facts {
    title: "MariaDB",
    id: EngineId::MARIADB_10_11,
    process: "mariadbd",
    usual_port: 3307,
    protocol: proxy::Protocol::Mysql,
    url: ["mysql://admin", "/"],
    verified_tls: "?ssl-mode=VERIFY_IDENTITY",
    jobs: "replication and the event scheduler",
    reload_signal: None,
    shuts_down_for_failover: true,
    lacks: &[
        (
            Feature::Readers,
            "which has no readers\nhint:  `borealis clone NAME` makes a cluster to read from",
        ),
        (Feature::Psql, "not PostgreSQL\nhint:  `borealis sql` runs its client"),
        (Feature::Initdb, "which has no initdb\nhint:  leave --initdb-arg away"),
        (
            Feature::CacheDisk,
            "which has no page cache\nhint:  innodb_buffer_pool_size in mariadb.cnf sets its memory",
        ),
        (
            Feature::LentClients,
            "which keeps its clients for itself\nhint:  `borealis sql -- -e 'SHOW PROCESSLIST'` shows them",
        ),
        (
            Feature::LogExport,
            "whose log cannot be exported\nhint:  `log_bin` in mariadb.cnf has it write a binlog",
        ),
        (
            Feature::SnapshotExport,
            "whose snapshots cannot be exported\nhint:  restore the snapshot, and use mariadb-dump",
        ),
        (
            Feature::SettingsHistory,
            "whose settings are not remembered\nhint:  they stand in mariadb.cnf; `borealis status` tells what is wrong with them",
        ),
    ],
};

/// The engine of a volume, or `None` if this build does not have it.
pub fn engine_of(id: &EngineId) -> Option<EngineName> {
    EngineName::ALL.into_iter().find(|name| name.facts().id == *id)
}

/// What follows from an engine's name.
pub trait EngineFacts {
    /// Its constant properties.
    fn facts(self) -> &'static Facts;

    /// Fails with a hint if the engine lacks the feature.
    fn require(self, feature: Feature) -> Result<()>;

    /// The URL of an endpoint, for the account that every new cluster has.
    fn url(self, password: Option<&str>, network: &Network, port: u16) -> Result<String>;
}

impl EngineFacts for EngineName {
    fn facts(self) -> &'static Facts {
        match self {
            EngineName::Postgresql => &POSTGRESQL,
            EngineName::Mariadb => &MARIADB,
        }
    }

    fn require(self, feature: Feature) -> Result<()> {
        let Facts { title, lacks, .. } = self.facts();
        match lacks.iter().find(|(lacking, _)| *lacking == feature) {
            Some((_, what)) => bail!("the cluster runs {title}, {what}"),
            None => Ok(()),
        }
    }

    fn url(self, password: Option<&str>, network: &Network, port: u16) -> Result<String> {
        let Facts {
            url: [start, end],
            verified_tls,
            ..
        } = self.facts();
        let password = password.map_or_else(String::new, |password| format!(":{}", percent_encoded(password)));
        let options = if network.enforces_tls() { verified_tls } else { "" };
        Ok(format!(
            "{start}{password}@{}:{port}{end}{options}",
            network.url_host()?
        ))
    }
}

/// Escapes all but the unreserved characters of RFC 3986.
fn percent_encoded(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_escapes_its_password() {
        let url = EngineName::Mariadb.url(Some("a@b/%ü"), &Network::default(), 1);
        assert_eq!(url.unwrap(), "mysql://admin:a%40b%2F%25%C3%BC@127.0.0.1:1/");
    }
}
