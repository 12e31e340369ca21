//! MariaDB, as commands and the agent see it.

mod audit;
mod maintenance;
pub(super) mod parameters;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::InstanceError;
use compute::copy_rules::CopyRules;
use compute_mariadb::config::{Config, Server};
use compute_mariadb::settings::{self, ENVIRONMENT_FILE, FILE, Settings, refusal};
use compute_postgresql::config::InstanceConfig;
use control_api::hosts::{ClientCommand, CredentialsPath};
use tokio::sync::watch;
use units::Lsn;

use super::option_files::{self, OPTIONS, OptionFiles, invalid, quoted};
use super::{Engine, Files, Maintenance, ParameterRules, Roots, Running, Series};
use crate::settings_bundle::{Bundle, Purpose};

const ROOTS: &Roots = &[
    (FILE, OPTIONS),
    (settings::MANAGED_FILE, OPTIONS),
    (ENVIRONMENT_FILE, OPTIONS),
];
const FILES: OptionFiles = OptionFiles {
    title: "MariaDB",
    prefix: "BOREALIS_MARIADB_",
    file: FILE,
    environment_file: ENVIRONMENT_FILE,
    without_jobs: "\n[mariadbd]\n# This cluster is a copy of another one.\nevent_scheduler = OFF\nskip_slave_start = ON\n",
    roots: ROOTS,
    refusal,
};
const SETTINGS: &str = "\
# MariaDB's settings. `borealis reload` applies changes, and lists those that need `borealis restart`.
# What Borealis owns (innodb_flush_log_at_trx_commit, datadir, port ...) cannot be changed here.
[mariadbd]
#innodb_buffer_pool_size = 128M
#require_secure_transport = on
";

pub(super) struct MariaDb;

impl Engine for MariaDb {
    fn first_files(&self) -> &'static [(&'static str, &'static str)] {
        &[(FILE, SETTINGS)]
    }

    fn environment(&self) -> Result<Option<(&'static str, String)>> {
        FILES.environment()
    }

    fn check_settings(&self, layout: &Layout, environment: Option<&str>) -> Result<()> {
        let directory = layout.directory();
        let read = settings::text(directory, environment).and_then(|text| Settings::read(directory, text));
        read.map(drop).map_err(invalid)
    }

    fn is_configured(&self, layout: &Layout, name: &str) -> bool {
        let directory = layout.directory();
        let read = settings::text(directory, None).and_then(|text| Settings::read(directory, text));
        read.is_ok_and(|settings| settings.has(name))
    }

    fn later_files(&self) -> &'static [&'static str] {
        &[ENVIRONMENT_FILE]
    }

    fn query_logs(&self) -> &'static [&'static str] {
        &settings::QUERY_LOGS
    }

    fn parameter_rules(&self, _: &Layout, series: Series) -> Result<Box<dyn ParameterRules>> {
        Ok(Box::new(parameters::Rules(series.mariadb_major().programs())))
    }

    fn parameters_file(&self) -> &'static str {
        settings::MANAGED_FILE
    }

    fn override_of(&self, layout: &Layout, name: &str, value: &str) -> Result<Option<String>> {
        let read = || Settings::read(layout.directory(), settings::text(layout.directory(), None)?);
        FILES.override_of(layout, (name, value), || Ok(read()?.has_binlog()))
    }

    fn remove_default_of_copy(&self, layout: &Layout, name: &str) -> Result<bool> {
        FILES.remove_default_of_copy(layout, name)
    }

    fn settings_roots(&self) -> &'static super::Roots {
        ROOTS
    }

    fn settings_files(&self, layout: &Layout, purpose: Purpose) -> Result<Bundle> {
        FILES.bundle(layout, purpose)
    }

    fn inherit_settings(
        &self,
        like: &Layout,
        layout: &Layout,
        with_jobs: bool,
        archived: Option<&Files>,
    ) -> Result<Vec<String>> {
        FILES.inherit(like, layout, with_jobs, archived)
    }

    /// The hosts of accounts are the rules, and `admin` may come from any.
    fn prepare_remote_access(&self, layout: &Layout, network: &Network) -> Result<Option<String>> {
        if !network.enforces_tls() {
            return Ok(None);
        }
        let directory = layout.directory();
        let read = settings::text(directory, None).and_then(|text| Settings::read(directory, text));
        let warning = || {
            format!(
                "the settings of {} turn ssl off, so no remote client can log in",
                layout.name()
            )
        };
        Ok(read.map_err(invalid)?.disables_tls().then(warning))
    }

    fn copy_rules(&self, values: &BTreeMap<String, Bytes>) -> Result<CopyRules> {
        Ok(compute_innodb::copy_rules::of(values)?)
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        cut
    }

    fn run(
        &self,
        cluster: &Cluster,
        config: InstanceConfig,
        metrics: Option<SocketAddr>,
        stop: watch::Receiver<bool>,
    ) -> Running {
        let (instance, config) = (config.instance(), self::config(cluster, config));
        Box::pin(
            async move { compute_mariadb::run(instance.map_err(InstanceError::Fatal)?, config, metrics, stop).await },
        )
    }

    fn maintenance(&self, cluster: &Cluster, config: &InstanceConfig) -> Box<dyn Maintenance> {
        Box::new(maintenance::Instance::new(self::config(cluster, config.clone())))
    }

    fn answers(&self, port: u16) -> Result<bool> {
        option_files::answers(port)
    }

    fn client(
        &self,
        _: &Layout,
        cluster: &Cluster,
        remote: Option<&super::RemoteEndpoint>,
        user: &str,
        password: &str,
    ) -> ClientCommand {
        let port = cluster.port;
        let password = quoted(password);
        let server = match remote {
            Some(remote) => format!(
                "host = {}\nssl-verify-server-cert\nssl-ca = {}",
                remote.address,
                quoted(&remote.authority)
            ),
            // Since 11.4 the client would reject the certificate, because it does not know the cluster's authority.
            None => "host = 127.0.0.1\nssl-verify-server-cert = OFF".to_owned(),
        };
        ClientCommand {
            program: cluster.series().mariadb_major().programs().client(),
            environment: BTreeMap::new(),
            default_environment: BTreeMap::new(),
            credentials: format!("[client]\n{server}\nport = {port}\nuser = {user}\npassword = {password}"),
            credentials_path: CredentialsPath::Option("--defaults-file".to_owned()),
        }
    }

    fn client_hint(&self, port: u16, code: i32) -> Result<Option<&'static str>> {
        Ok(option_files::client_hint(port, code))
    }
}

/// MariaDB's part of an instance's configuration.
pub fn config(cluster: &Cluster, config: InstanceConfig) -> Config {
    option_files::instances::config(
        cluster,
        config,
        Server {
            major: cluster.series().mariadb_major(),
            galera: None,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_stays_one_value_and_what_borealis_owns_is_refused() {
        let given = |name: &str, value: &str| FILES.line(&(format!("{}{name}", FILES.prefix), value.to_owned()));
        assert_eq!(
            given("INIT_CONNECT", r#"a "b" # \"#).unwrap(),
            r#"init_connect = "a \"b\" # \\""#
        );
        for (name, value, said) in [
            ("INNODB_FLUSH_LOG_AT_TRX_COMMIT", "0", "a commit returns"),
            ("SQL_MODE", "a\nport = 1", "one line"),
            ("A B", "1", "such a name"),
        ] {
            assert!(given(name, value).unwrap_err().to_string().contains(said), "{name}");
        }
    }

    #[test]
    fn jobs_are_off_once_however_often_a_cluster_is_cloned_and_on_again_on_request() {
        let clone = FILES.with_or_without_jobs(b"event_scheduler = ON", false);
        assert_eq!(FILES.with_or_without_jobs(&clone, false), clone);
        assert_eq!(FILES.with_or_without_jobs(&clone, true), b"event_scheduler = ON");
    }
}
