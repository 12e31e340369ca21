//! What the engines do differently, behind one trait. [`of`] is the one place that chooses.

mod mariadb;
mod mysql;
mod option_files;
pub mod postgresql;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use cluster_records::engine_name::{EngineName, MariadbMajor, Series};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::InstanceError;
use compute::copy_rules::CopyRules;
use compute_postgresql::config::InstanceConfig;
use control_api::audit::SqlClass;
use control_api::fail;
use control_api::hosts::ClientCommand;
use control_api::instances::{RotateMasterPassword, SetMasterUser};
use control_api::parameters::{Definition, Parameters};
use supervision::Daemon;
use tokio::sync::watch;
use units::Lsn;

pub use crate::installed::Libraries;
pub use crate::settings_bundle::Files;
use crate::settings_bundle::syntax::{DATA_DIRECTORY, Roots};
use crate::settings_bundle::{Bundle, Purpose};
pub use mariadb::config as mariadb_config;

/// An instance process, to its end.
pub type Running = Daemon<InstanceError>;

/// The endpoint of another host, for a client on a host that has none.
pub struct RemoteEndpoint {
    /// That host's name or address.
    pub address: String,
    /// The certificate authority that verifies the server.
    pub authority: String,
}

/// The behaviour of one database engine.
pub trait Engine: Sync {
    /// The settings files of a new cluster. The last one has the server's settings.
    fn first_files(&self) -> &'static [(&'static str, &'static str)];

    /// The settings files that a cluster may get later, apart from its managed parameters.
    fn later_files(&self) -> &'static [&'static str];

    /// The files of the cluster's directory that the server appends to.
    fn query_logs(&self) -> &'static [&'static str] {
        &[]
    }

    /// See [`parameter_rules`].
    fn parameter_rules(&self, layout: &Layout, series: Series) -> Result<Box<dyn ParameterRules>>;

    /// Where settings from the environment of `up` are kept, and those of this process's; `None`: it has none.
    fn environment(&self) -> Result<Option<(&'static str, String)>>;

    /// Refuses settings files that set what Borealis owns.
    /// A new `environment` counts in the place of that which was kept.
    fn check_settings(&self, layout: &Layout, environment: Option<&str>) -> Result<()>;

    /// Whether the cluster's settings files have this setting.
    fn is_configured(&self, layout: &Layout, name: &str) -> bool;

    /// The file with a cluster's managed parameters, relative to its directory.
    fn parameters_file(&self) -> &'static str;

    /// Why a managed parameter does not have this value in the running servers, even after a restart.
    fn override_of(&self, layout: &Layout, name: &str, value: &str) -> Result<Option<String>>;

    /// Removes the default with which a copy of a cluster overrides this parameter. Returns whether there was one.
    fn remove_default_of_copy(&self, layout: &Layout, name: &str) -> Result<bool>;

    /// The settings files from which all references begin.
    fn settings_roots(&self) -> &'static Roots;

    /// The settings files, and the files that they refer to.
    fn settings_files(&self, layout: &Layout, purpose: Purpose) -> Result<Bundle>;

    /// Gives a cluster the settings of the one that it is made `like`. Files that were `archived` take the place of all of them.
    /// The caller syncs them, and shows the returned warnings to the user.
    fn inherit_settings(
        &self,
        like: &Layout,
        layout: &Layout,
        with_jobs: bool,
        archived: Option<&Files>,
    ) -> Result<Vec<String>>;

    /// Adapts the cluster's access rules to the `network`, and refuses settings that contradict it. Returns a warning if they
    /// lock remote clients out.
    fn prepare_remote_access(&self, layout: &Layout, network: &Network) -> Result<Option<String>>;

    /// A writer epoch that begins at `cut` needs the log above this.
    fn log_needed_from(&self, cut: Lsn) -> Lsn;

    /// What a copied snapshot leaves out of a volume whose catalog has these values.
    fn copy_rules(&self, values: &BTreeMap<String, Bytes>) -> Result<CopyRules>;

    /// An instance of the cluster, until `stop` says so.
    fn run(
        &self,
        cluster: &Cluster,
        config: InstanceConfig,
        metrics: Option<SocketAddr>,
        stop: watch::Receiver<bool>,
    ) -> Running;

    /// What carries out the maintenance requests to that instance.
    fn maintenance(&self, cluster: &Cluster, config: &InstanceConfig) -> Box<dyn Maintenance>;

    /// Whether the server takes connections at this port. A refusal is an answer: who may connect is its owner's business.
    fn answers(&self, port: u16) -> Result<bool>;

    /// How to run its client on the cluster endpoint, as the administrator.
    fn client(
        &self,
        layout: &Layout,
        cluster: &Cluster,
        remote: Option<&RemoteEndpoint>,
        user: &str,
        password: &str,
    ) -> ClientCommand;

    /// A hint for a user whose client has exited with this code, if it could not connect.
    fn client_hint(&self, port: u16, code: i32) -> Result<Option<&'static str>>;
}

/// What an engine does for the maintenance requests to an instance. Every method may block.
pub trait Maintenance: Send {
    /// Fails if the server would not start with the settings files as they are now.
    fn check_settings(&mut self) -> Result<()>;

    /// Applies the settings that can change while the server runs.
    fn reload(&mut self) -> Result<()>;

    /// The names of the changed settings that only a restart applies.
    fn pending_restart(&mut self) -> Result<Vec<String>>;

    /// Gives running transactions a few seconds to end.
    fn drain(&mut self) -> Result<()>;

    /// Changes the administrator's password and nothing else. Returns whether that account exists.
    fn set_password(&mut self, password: &str) -> Result<bool>;

    /// Creates or updates a master user, and its database. It can be interrupted anywhere and repeated.
    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()>;

    /// The name of the administrator's account.
    fn administrator(&mut self) -> Result<&'static str>;

    /// Takes one step of a rotation. Returns the LSN from which it holds on readers, if the engine has any.
    fn rotate_password(&mut self, request: &RotateMasterPassword, grace: std::time::Duration)
    -> Result<Option<String>>;

    /// Waits briefly until a reader has replayed the log up to this LSN, and returns whether it has.
    fn has_replayed(&mut self, lsn: &str) -> Result<bool>;

    /// Makes the administrator's account usable with this password. It can be interrupted anywhere and repeated.
    fn restore_account(&mut self, password: &str) -> Result<()>;

    /// Fails unless this host can run another major version with the cluster's settings.
    fn check_version(&mut self, series: Series) -> Result<()>;

    /// Fails if the writer has state that an upgrade to another major version would lose.
    fn check_upgrade(&mut self) -> Result<()>;

    /// Collects the planner's statistics in the background, if such an upgrade drops them. Returns its warnings once it has ended.
    fn analyze(&mut self) -> Result<Option<Vec<String>>>;
}

/// The managed parameters of one engine. Its server runs briefly in the empty folder `scratch`, and may keep files in `cache`.
pub trait ParameterRules: Sync {
    /// Whether this host has the engine's audit extension, whose parameters are then among the definitions.
    fn has_audit_extension(&self) -> bool;

    /// The parameters that make a cluster record exactly these classes of statements.
    fn audit_parameters(&self, layout: &Layout, classes: &BTreeSet<SqlClass>) -> Result<Parameters>;

    /// Asks the server for its parameters.
    fn definitions(&self, scratch: &Path, cache: &Path) -> Result<Vec<Definition>>;

    /// Refuses a parameter that the server would accept without the intended effect. One that it does not list has no `definition`.
    fn check(&self, name: &str, value: &str, definition: Option<&Definition>) -> Result<()>;

    /// The server's objections to a start with these parameters. [`ParameterRules::definitions`] has filled the `cache`.
    fn objections(&self, parameters: &Parameters, scratch: &Path, cache: &Path) -> Result<Vec<String>>;
}

/// Why a parameter does not apply that the environment has set too.
const OVERRIDDEN_BY_ENVIRONMENT: &str = "the environment of `borealis up` overrides it";

/// The engine of this name.
pub fn of(name: EngineName) -> &'static dyn Engine {
    match name {
        EngineName::Postgresql => &postgresql::PostgreSql,
        EngineName::Mariadb => &mariadb::MariaDb,
        EngineName::Mysql => &mysql::MySql,
    }
}

/// How the managed parameters of a series are described and validated on this host.
pub fn parameter_rules(layout: &Layout, series: Series) -> Result<Box<dyn ParameterRules>> {
    of(series.engine()).parameter_rules(layout, series)
}

/// The settings files that a cluster of this engine may have, relative to its directory.
pub fn own_files(name: EngineName) -> impl Iterator<Item = &'static str> {
    let first = of(name).first_files().iter().map(|(file, _)| *file);
    first
        .chain(of(name).later_files().iter().copied())
        .chain([of(name).parameters_file()])
}

/// The engines of the volumes of all major versions of PostgreSQL.
pub fn postgresql_ids() -> impl Iterator<Item = units::EngineId> {
    pg_redo::Major::ALL.into_iter().map(pg_redo::Major::engine_id)
}

/// What a storage node makes pages with. It serves volumes of all engines.
pub fn redo() -> Vec<Arc<dyn engine::Engine>> {
    let postgresql = pg_redo::Major::ALL.map(|major| Arc::new(pg_redo::PostgreSql(major)) as Arc<dyn engine::Engine>);
    let mariadb =
        MariadbMajor::ALL.map(|major| Arc::new(innodb_redo::MariaDb(major.engine_id())) as Arc<dyn engine::Engine>);
    [&postgresql[..], &mariadb, &[Arc::new(mysql_redo::MySql)]].concat()
}

/// How long a server may take for its first word.
const GREETING_LIMIT: Duration = Duration::from_secs(3);
/// What to do without a connection to a server that does not answer.
const NO_SERVER: &str = "`borealis status` shows what is missing, `borealis up` starts the cluster";

/// Why a parameter that names a file or a program cannot be managed.
const OF_HOST: &str = "it depends on the host, so it belongs in the settings file";

/// Fails unless all engines understand the value as on or off.
fn require_boolean(name: &str, value: &str) -> Result<()> {
    let is_boolean = ["0", "1", "on", "off", "true", "false"].contains(&value.to_ascii_lowercase().as_str());
    control_api::require!(is_boolean, InvalidArgument, "{name} is either 0 or 1");
    Ok(())
}

/// Runs a program with this input. Returns its output if it has succeeded, and its log in any case.
fn run_trial(command: &mut Command, scratch: &Path, input: &str) -> Result<(Option<String>, String)> {
    let path = scratch.join("input");
    std::fs::write(&path, input)?;
    command
        .current_dir(scratch)
        .env("LC_ALL", "C")
        .stdin(std::fs::File::open(path)?);
    let output = command
        .output()
        .with_context(|| format!("run {}", command.get_program().display()))?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    Ok((
        output.status.success().then(|| text(&output.stdout)),
        text(&output.stderr),
    ))
}

/// Whether an instance of this host has rows that survive its restart, but not a failover.
pub fn has_unlogged_rows(layout: &Layout, instance: &str) -> bool {
    compute_postgresql::has_unlogged_rows(&layout.instances_folder().join(instance).join("data"))
}

/// The alias for the folder from which the writer's server resolves relative paths.
fn data_directory_alias(layout: &Layout) -> Result<(&'static str, PathBuf)> {
    let cluster = Cluster::load(layout)?;
    let data = cluster.writer().map(|writer| format!("instances/{}/data", writer.name));
    Ok((
        DATA_DIRECTORY,
        layout.directory().join(data.as_deref().unwrap_or(DATA_DIRECTORY)),
    ))
}

/// The variables of this process's environment whose names begin so.
fn variables(prefix: &str) -> Result<Vec<(String, String)>> {
    let named = std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok()?;
        name.starts_with(prefix).then_some((name, value))
    });
    let named = named.map(|(name, value)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(_) => fail!(InvalidConfiguration, "{name}: its value is not UTF-8"),
    });
    named.collect()
}

/// The file for these lines of settings from the environment; `None` if there are none.
fn environment_text(mut lines: Vec<String>) -> Option<String> {
    lines.sort();
    let heading = "# From the environment of the last `borealis up` that named any.";
    (!lines.is_empty()).then(|| format!("{heading}\n{}\n", lines.join("\n")))
}
