//! MySQL, as commands and the agent see it.

mod maintenance;
mod parameters;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::InstanceError;
use compute::copy_rules::CopyRules;
use compute_mysql::config::{Config, LIBRARY};
use compute_mysql::programs::Programs;
use compute_mysql::settings::{self, ENVIRONMENT_FILE, FILE, MANAGED_FILE, Settings};
use compute_postgresql::config::InstanceConfig;
use control_api::hosts::{ClientCommand, CredentialsPath};
use tokio::sync::watch;
use units::Lsn;

use super::option_files::{self, OPTIONS, OptionFiles, invalid, quoted};
use super::{Engine, Files, Maintenance, ParameterRules, RemoteEndpoint, Roots, Running};
use crate::installed::{self, mysql_programs};
use crate::settings_bundle::{Bundle, Purpose};

const SETTINGS: &str = "\
# MySQL's settings. `borealis reload` applies changes, and lists those that need `borealis restart`.
# What Borealis owns (innodb_flush_log_at_trx_commit, datadir, port ...) cannot be changed here.
[mysqld]
#innodb_buffer_pool_size = 128M
#require_secure_transport = on
";
const FILES: OptionFiles = OptionFiles {
    title: "MySQL",
    prefix: "BOREALIS_MYSQL_",
    file: FILE,
    environment_file: ENVIRONMENT_FILE,
    without_jobs: "\n[mysqld]\n# This cluster is a copy of another one.\nevent_scheduler = OFF\nskip_replica_start = ON\n",
    roots: &[(FILE, OPTIONS), (MANAGED_FILE, OPTIONS), (ENVIRONMENT_FILE, OPTIONS)],
    refusal: settings::refusal,
};

pub(super) struct MySql;

impl Engine for MySql {
    fn first_files(&self) -> &'static [(&'static str, &'static str)] {
        &[(FILE, SETTINGS)]
    }

    fn later_files(&self) -> &'static [&'static str] {
        &[ENVIRONMENT_FILE]
    }

    fn query_logs(&self) -> &'static [&'static str] {
        &settings::QUERY_LOGS
    }

    fn parameter_rules(&self, layout: &Layout, _: Series) -> Result<Box<dyn ParameterRules>> {
        Ok(Box::new(parameters::Rules {
            programs: mysql_programs(layout),
            library: layout.home().directory().join(LIBRARY),
        }))
    }

    fn environment(&self) -> Result<Option<(&'static str, String)>> {
        FILES.environment()
    }

    fn check_settings(&self, layout: &Layout, environment: Option<&str>) -> Result<()> {
        // `up` checks the settings before it records the programs.
        let programs = installed::mysql::at_start(layout)?;
        Settings::read(&programs, layout.directory(), environment)
            .map(drop)
            .map_err(invalid)
    }

    fn is_configured(&self, layout: &Layout, name: &str) -> bool {
        Settings::read(&mysql_programs(layout), layout.directory(), None).is_ok_and(|settings| settings.has(name))
    }

    fn parameters_file(&self) -> &'static str {
        MANAGED_FILE
    }

    fn override_of(&self, layout: &Layout, name: &str, value: &str) -> Result<Option<String>> {
        let read = || Settings::read(&mysql_programs(layout), layout.directory(), None);
        FILES.override_of(layout, (name, value), || Ok(read()?.has_binlog()))
    }

    fn remove_default_of_copy(&self, layout: &Layout, name: &str) -> Result<bool> {
        FILES.remove_default_of_copy(layout, name)
    }

    fn settings_roots(&self) -> &'static Roots {
        FILES.roots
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

    /// The hosts of accounts are the rules, and MySQL always offers TLS.
    fn prepare_remote_access(&self, _: &Layout, _: &Network) -> Result<Option<String>> {
        Ok(None)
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
            async move { compute_mysql::run(instance.map_err(InstanceError::Fatal)?, config, metrics, stop).await },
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
        layout: &Layout,
        cluster: &Cluster,
        remote: Option<&RemoteEndpoint>,
        user: &str,
        password: &str,
    ) -> ClientCommand {
        let (port, password) = (cluster.port, quoted(password));
        let server = match remote {
            Some(remote) => format!(
                "host = {}\nssl-mode = VERIFY_IDENTITY\nssl-ca = {}",
                remote.address,
                quoted(&remote.authority)
            ),
            None => "host = 127.0.0.1".to_owned(),
        };
        ClientCommand {
            program: mysql_programs(layout).named("mysql"),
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

fn programs_of(cluster: &Cluster) -> Programs {
    mysql_programs(
        cluster
            .layout
            .as_ref()
            .expect("an instance has loaded its cluster from a directory"),
    )
}

fn config(cluster: &Cluster, config: InstanceConfig) -> Config {
    option_files::instances::config(cluster, config, programs_of(cluster))
}
