//! PostgreSQL, as commands and the agent see it.

mod audit;
mod greeting;
mod inheritance;
mod maintenance;
pub(super) mod parameters;
mod references;
mod remote_access;
mod settings;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use bytes::Bytes;
use cluster_records::engine_name::Major;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::copy_rules::CopyRules;
use compute_postgresql::config::InstanceConfig;
use compute_postgresql::settings_files::{AUTO_SETTINGS, ENVIRONMENT_SETTINGS, INHERITED_HBA, SettingsFiles};
use control_api::hosts::{ClientCommand, CredentialsPath};
use tokio::sync::watch;
use units::Lsn;

use super::{Engine, Files, Maintenance, NO_SERVER, OVERRIDDEN_BY_ENVIRONMENT, Running};
use crate::installed;
use crate::settings_bundle::{Bundle, Purpose};
pub use inheritance::inherited_hba;

/// Role and database where nobody names others: those that every new cluster has.
const USUAL_NAME: &str = "postgres";
/// With which psql ends if it has no connection (any more).
const NO_CONNECTION: i32 = 2;

const HBA: &str = "\
# Who may connect to PostgreSQL. Kept across restarts; see PostgreSQL's manual, chapter 21.
# The unix socket can be reached by the user only that PostgreSQL runs as. Borealis itself needs no line here.
local all         all              trust
local replication all              trust
host  all         all 127.0.0.1/32 scram-sha-256
host  all         all ::1/128      scram-sha-256
# Refused by the Borealis library, which says why.
host  replication all 127.0.0.1/32 scram-sha-256
host  replication all ::1/128      scram-sha-256
";
const SETTINGS: &str = "\
# PostgreSQL's settings. Kept across restarts; `ALTER SYSTEM` works, too, and wins over this file.
# What Borealis owns (fsync, wal_level, synchronous_standby_names ...) stands on PostgreSQL's command line and cannot be
# changed here.
#shared_buffers = 128MB
";

pub(super) struct PostgreSql;

impl Engine for PostgreSql {
    fn first_files(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("pg_hba.conf", HBA),
            ("pg_ident.conf", ""),
            ("postgresql.conf", SETTINGS),
        ]
    }

    fn environment(&self) -> Result<Option<(&'static str, String)>> {
        Ok(settings::from_environment()?.map(|text| (ENVIRONMENT_SETTINGS, text)))
    }

    /// The environment was checked when it was read.
    fn check_settings(&self, layout: &Layout, _: Option<&str>) -> Result<()> {
        settings::check_files(layout.directory())
    }

    fn is_configured(&self, layout: &Layout, name: &str) -> bool {
        SettingsFiles::read(layout.directory()).find(name).is_some()
    }

    fn later_files(&self) -> &'static [&'static str] {
        &[AUTO_SETTINGS, ENVIRONMENT_SETTINGS, INHERITED_HBA]
    }

    fn parameter_rules(&self, layout: &Layout, series: super::Series) -> Result<Box<dyn super::ParameterRules>> {
        Ok(Box::new(parameters::Rules::new(layout, series.postgresql_major())))
    }

    fn parameters_file(&self) -> &'static str {
        compute_postgresql::settings_files::MANAGED_SETTINGS
    }

    fn override_of(&self, layout: &Layout, name: &str, value: &str) -> Result<Option<String>> {
        let later =
            SettingsFiles::read_files([ENVIRONMENT_SETTINGS, AUTO_SETTINGS].map(|file| layout.directory().join(file)));
        Ok(later
            .find(name)
            .filter(|setting| setting.value != value)
            .map(|setting| match setting.file.ends_with(AUTO_SETTINGS) {
                true => format!("{AUTO_SETTINGS} overrides it until `ALTER SYSTEM RESET {name}`"),
                false => OVERRIDDEN_BY_ENVIRONMENT.to_owned(),
            }))
    }

    fn remove_default_of_copy(&self, layout: &Layout, name: &str) -> Result<bool> {
        inheritance::remove_default(layout, name)
    }

    fn settings_roots(&self) -> &'static super::Roots {
        references::ROOTS
    }

    fn settings_files(&self, layout: &Layout, purpose: Purpose) -> Result<Bundle> {
        inheritance::collect(layout, purpose)
    }

    fn inherit_settings(
        &self,
        like: &Layout,
        layout: &Layout,
        with_jobs: bool,
        archived: Option<&Files>,
    ) -> Result<Vec<String>> {
        inheritance::inherit_settings(like, layout, with_jobs, archived)
    }

    fn prepare_remote_access(&self, layout: &Layout, network: &Network) -> Result<Option<String>> {
        remote_access::prepare(layout, network)
    }

    fn copy_rules(&self, _: &BTreeMap<String, Bytes>) -> Result<CopyRules> {
        Ok(compute_postgresql::copy_rules())
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        compute_postgresql::log_needed_from(cut)
    }

    fn run(
        &self,
        _: &Cluster,
        config: InstanceConfig,
        metrics: Option<SocketAddr>,
        stop: watch::Receiver<bool>,
    ) -> Running {
        compute_postgresql::run(config, metrics, stop)
    }

    fn maintenance(&self, _: &Cluster, config: &InstanceConfig) -> Box<dyn Maintenance> {
        Box::new(maintenance::Instance {
            config: config.clone(),
            pending: Default::default(),
            analysis: Default::default(),
        })
    }

    fn answers(&self, port: u16) -> Result<bool> {
        Ok(greeting::answers(port))
    }

    fn client(
        &self,
        layout: &Layout,
        cluster: &Cluster,
        remote: Option<&super::RemoteEndpoint>,
        user: &str,
        password: &str,
    ) -> ClientCommand {
        let port = cluster.port;
        let password = password.replace('\\', "\\\\").replace(':', "\\:");
        let host = remote.map_or("127.0.0.1", |remote| &remote.address);
        let mut defaults = vec![("PGUSER", user), ("PGDATABASE", USUAL_NAME)];
        if let Some(remote) = remote {
            defaults.extend([("PGSSLMODE", "verify-full"), ("PGSSLROOTCERT", &remote.authority)]);
        }
        let environment = [
            ("PGHOST", Some(host.to_owned())),
            ("PGPORT", Some(port.to_string())),
            ("PGSERVICE", None),
            ("PGHOSTADDR", None),
            ("PGOPTIONS", None),
        ];
        ClientCommand {
            program: psql(layout, cluster.series().postgresql_major()),
            environment: environment.map(|(name, value)| (name.to_owned(), value)).into(),
            default_environment: defaults
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            // With this line, psql sends the password to no other host and for no other role.
            credentials: format!("{}:*:*:{user}:{password}", host.replace(':', "\\:")),
            credentials_path: CredentialsPath::Variable("PGPASSFILE".to_owned()),
        }
    }

    fn client_hint(&self, port: u16, code: i32) -> Result<Option<&'static str>> {
        let refused = "by default psql uses the role postgres, its stored password and the database postgres. PGUSER, PGPASSWORD \
                       and PGDATABASE name others, or `borealis psql -- -U ROLE -d DATABASE`. `borealis password reset` restores access";
        let answers = (code == NO_CONNECTION).then(|| self.answers(port)).transpose()?;
        Ok(answers.map(|answers| if answers { refused } else { NO_SERVER }))
    }
}

/// The cluster's own version of psql. A host that runs no instances may have only another one.
fn psql(layout: &Layout, major: Major) -> PathBuf {
    let of = |major| installed::postgresql_bin(layout, major).join("psql");
    let mut programs = [major].into_iter().chain(Major::ALL.into_iter().rev()).map(of);
    programs.find(|program| program.exists()).unwrap_or_else(|| of(major))
}
