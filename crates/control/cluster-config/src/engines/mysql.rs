//! MySQL, as commands and the agent see it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use cluster_records::engine_name::{EngineFacts, EngineName, Feature, Series};
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::network::Network;
use compute::InstanceError;
use compute_mysql::accounts::ADMINISTRATOR;
use compute_mysql::config::Config;
use compute_mysql::maintenance;
use compute_mysql::programs::Programs;
use compute_mysql::settings::{self, ENVIRONMENT_FILE, FILE, Settings};
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER, InstanceConfig};
use control_api::hosts::{ClientCommand, CredentialsPath};
use control_api::instances::{MasterPrivileges, RotateMasterPassword, SetMasterUser};
use control_api::{fail, require};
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
    roots: &[(FILE, OPTIONS), (ENVIRONMENT_FILE, OPTIONS)],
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

    fn parameter_rules(&self, _: &Layout, _: Series) -> Result<Box<dyn ParameterRules>> {
        Err((EngineName::Mysql.require(Feature::ManagedParameters)).expect_err("the engine's facts say so"))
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

    /// It never has a setting.
    fn parameters_file(&self) -> &'static str {
        "config/mysql-parameters.cnf"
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
        Box::new(Instance(maintenance::Maintenance {
            directory: config.directory.clone(),
            folder: config.instance_directory(),
            programs: programs_of(cluster),
        }))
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
    let programs = programs_of(cluster);
    let certificates = config.directory.join(CERTIFICATES_FOLDER);
    let sizing = config.clone();
    let memory_bytes = move || {
        let of_class = sizing.latest_managed().usable_bytes();
        of_class.unwrap_or_else(|| sizing.range_max.starting_bytes(sizing.cluster_key.is_some()))
    };
    Config {
        folder: config.instance_directory(),
        programs,
        memory_bytes: Arc::new(memory_bytes),
        renews_password: cluster.stage() == Stage::Newborn,
        certificate: (config.offers_tls)
            .then(|| [CERTIFICATE_FILE, CERTIFICATE_KEY_FILE].map(|name| certificates.join(name))),
        name: config.name,
        directory: config.directory,
        listen_address: config.listen_address,
        port: config.port,
        password_file: config.password_file,
    }
}

struct Instance(maintenance::Maintenance);

impl Maintenance for Instance {
    fn check_settings(&mut self) -> Result<()> {
        Ok(self.0.check_settings()?)
    }

    fn reload(&mut self) -> Result<()> {
        Ok(self.0.reload()?)
    }

    fn pending_restart(&mut self) -> Result<Vec<String>> {
        Ok(self.0.pending_restart()?)
    }

    /// The shutdown rolls open transactions back.
    fn drain(&mut self) -> Result<()> {
        Ok(())
    }

    fn set_password(&mut self, password: &str) -> Result<bool> {
        Ok(self.0.set_password(ADMINISTRATOR, password)?)
    }

    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()> {
        require!(
            user.privileges != MasterPrivileges::Restricted,
            Unsupported,
            "a cluster of MySQL has no restricted master user"
        );
        self.0.set_superuser(&user.name, &user.password)?;
        Ok(user.database.iter().try_for_each(|name| self.0.create_database(name))?)
    }

    fn administrator(&mut self) -> Result<&'static str> {
        Ok(ADMINISTRATOR)
    }

    fn rotate_password(&mut self, _: &RotateMasterPassword, _: Duration) -> Result<Option<String>> {
        fail!(Unsupported, "a cluster of MySQL has no password rotation")
    }

    fn has_replayed(&mut self, _: &str) -> Result<bool> {
        fail!(Unsupported, "a cluster of MySQL has no readers")
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(self.0.set_superuser(ADMINISTRATOR, password)?)
    }

    fn check_version(&mut self, _: Series) -> Result<()> {
        self.check_upgrade()
    }

    fn check_upgrade(&mut self) -> Result<()> {
        fail!(Unsupported, "Borealis supports no later series of MySQL")
    }

    fn analyze(&mut self) -> Result<Option<Vec<String>>> {
        Ok(Some(Vec::new()))
    }
}
