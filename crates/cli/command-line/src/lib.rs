//! The command line: it parses arguments, calls the control plane, and prints the results.
//!
//! | Module | Purpose |
//! |---|---|
//! | `command` | The arguments, the help and the text output of each command. |
//! | `options` | The global options. |
//! | `session` | Runs an operation as the global options ask. |
//! | `output`, `progress`, `failure` | Results, progress and errors. |
//! | `help` | The first page of `--help`. |
//! | `backend` | What the program provides to this crate. |
//!
//! Invariant: this crate reaches a cluster only through the requests of `control_api`.

// This module comes first, because the others use its macros.
#[macro_use]
mod output;

mod backend;
mod command;
mod failure;
mod help;
mod options;
mod owner;
mod private_file;
mod progress;
mod session;

use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use control_api::require;

pub use backend::Backend;
use options::GlobalOptions;
use session::Session;

/// PostgreSQL, MariaDB or MySQL on a six-way replicated, log-structured storage volume.
#[derive(Parser)]
#[command(name = "borealis", version)]
struct Arguments {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create the cluster if it does not exist, start it, and print its endpoints.
    Up(Box<command::up::UpArguments>),
    /// Add this machine to the hosts of an existing cluster, and start it.
    Join(Box<command::join::JoinArguments>),
    /// Invite, list, drain or remove hosts.
    #[command(after_help = command::host::HELP)]
    Host {
        #[command(subcommand)]
        what: command::host::HostCommand,
    },
    /// Rotate the certificate authority that the hosts use among themselves.
    #[command(after_help = command::ca::HELP)]
    Ca {
        #[command(subcommand)]
        what: command::ca::CaCommand,
    },
    /// Replicate the cluster to other regions, and switch or fail over between them.
    #[command(after_help = command::global::HELP)]
    Global {
        #[command(subcommand)]
        what: Option<command::global::GlobalCommand>,
    },
    /// Stop all daemons, and keep the data.
    #[command(after_help = command::down::HELP)]
    Down,
    /// Show or change the settings of Borealis.
    #[command(after_help = command::config::help())]
    Config {
        #[command(subcommand)]
        what: Option<command::config::ConfigCommand>,
    },
    /// Show cluster health, instances and endpoints.
    #[command(after_help = command::status::HELP)]
    Status {
        /// Print only the health, and exit with 0 (healthy), 3 (degraded), 4 (unavailable) or 5 (stopped).
        #[arg(long)]
        check: bool,
    },
    /// Check for faults and for production readiness, and name each remedy.
    #[command(after_help = command::doctor::HELP)]
    Doctor {
        /// Also write the state and this host's logs to a new file, without secrets or statement texts.
        #[arg(long, value_name = "FILE")]
        bundle: Option<std::path::PathBuf>,
    },
    /// Restart all instances, or one daemon, gracefully and with the current settings.
    #[command(after_help = command::restart::RESTART_HELP)]
    Restart {
        /// writer, reader-1, storage-1, control, proxy, backup and so on [default: all instances]
        name: Option<String>,
    },
    /// Apply changed settings without a restart, and list those that need one.
    #[command(after_help = command::restart::RELOAD_HELP)]
    Reload,
    /// Upgrade all hosts to the installed releases, or a cluster to a later major version.
    #[command(after_help = command::upgrade::HELP)]
    Upgrade(command::upgrade::UpgradeArguments),
    /// List the database servers of this host, or install one.
    #[command(after_help = command::engine::HELP)]
    Engine {
        #[command(subcommand)]
        what: Option<command::engine::EngineCommand>,
    },
    /// Print the URL of an endpoint, with its password.
    #[command(after_help = command::connection_string::HELP)]
    ConnectionString {
        /// cluster, reader, or the name of a custom endpoint.
        #[arg(default_value = "cluster")]
        endpoint: String,
    },
    /// Print a link that signs a browser in to the web console.
    #[command(after_help = command::api::CONSOLE_HELP)]
    Console(command::api::KeyArgument),
    /// Point aws-cli, boto3 and Terraform at this host.
    #[command(after_help = command::api::HELP)]
    Api {
        #[command(subcommand)]
        what: command::api::ApiCommand,
    },
    /// List, add or revoke the access keys of the API and the console.
    #[command(after_help = command::key::HELP)]
    Key {
        #[command(subcommand)]
        what: command::key::KeyCommand,
    },
    /// Reset or rotate the administrator's password.
    Password {
        #[command(subcommand)]
        what: command::password::PasswordCommand,
    },
    /// Kill a daemon or the writer's server with SIGKILL; it restarts automatically.
    #[command(after_help = command::daemon::KILL_HELP)]
    Kill(command::daemon::DaemonArguments),
    /// Stop a daemon until `start`.
    #[command(after_help = command::daemon::STOP_HELP)]
    Stop(command::daemon::DaemonArguments),
    /// Start a stopped daemon, or resume a paused one.
    #[command(after_help = command::daemon::START_HELP)]
    Start(command::daemon::DaemonArguments),
    /// Freeze all processes of a daemon with SIGSTOP until `start`.
    #[command(after_help = command::daemon::PAUSE_HELP)]
    Pause(command::daemon::DaemonArguments),
    /// Simulate the failure of an availability zone, or restore it.
    #[command(after_help = command::daemon::ZONE_HELP)]
    Az {
        #[command(subcommand)]
        what: command::daemon::ZoneCommand,
    },
    /// Show the use of disk space, or list, add, replace, drain, scrub or remove storage nodes.
    #[command(after_help = command::storage::HELP)]
    Storage {
        #[command(subcommand)]
        what: Option<command::storage::StorageCommand>,
    },
    /// Export PostgreSQL's write-ahead log (WAL) from the storage nodes.
    #[command(name = "wal", visible_alias = "log")]
    Log {
        #[command(subcommand)]
        what: command::log::LogCommand,
    },
    /// Show or turn on encryption at rest, or rotate its keys.
    Encryption(command::encryption::EncryptionArguments),
    /// Show the metadata store's members, or recover a lost store.
    Metadata(command::metadata::MetadataArguments),
    /// Show or change the retention period for backtracks and clones.
    #[command(after_help = command::retention::HELP)]
    Retention {
        /// The new period: 0, or a duration such as 90s, 10m or 72h.
        #[arg(value_name = "TIME", value_parser = command::values::retention)]
        time: Option<u64>,
    },
    /// Return the cluster to an earlier time of its retention period, or undo that.
    Backtrack(command::backtrack::BacktrackArguments),
    /// Create a copy-on-write clone of a cluster, as it is or was.
    Clone(command::clone::CloneArguments),
    /// Show the history of metrics.
    Metrics(command::metrics::MetricsArguments),
    /// List, set, mute or remove alarms.
    #[command(after_help = command::alarm::HELP)]
    Alarm {
        #[command(subcommand)]
        what: Option<command::alarm::AlarmCommand>,
    },
    /// Show the database load by query, wait event, user or host.
    Insights(command::insights::InsightsArguments),
    /// Compare the cost of Aurora Standard and I/O-Optimized for the metered usage.
    Cost(command::cost::CostArguments),
    /// Show the event log: changes, jobs and failovers.
    Events(command::events::EventsArguments),
    /// Show or verify the audit log, or choose the statements that it records.
    Audit(command::audit::AuditArguments),
    /// Send events to a URL: add, list or remove event subscriptions.
    #[command(after_help = command::subscription::HELP)]
    Subscription {
        #[command(subcommand)]
        what: command::subscription::SubscriptionCommand,
    },
    /// Manage the machine learning models that SQL may call.
    #[command(subcommand, after_help = command::model::HELP)]
    Model(command::model::ModelCommand),
    /// List, add or remove the Lambda functions that SQL may call.
    #[command(subcommand, after_help = command::function::HELP)]
    Function(command::function::FunctionCommand),
    /// List, add or remove the S3 buckets for imports and exports in SQL.
    #[command(subcommand, after_help = command::bucket::HELP)]
    Bucket(command::bucket::BucketCommand),
    /// Show running and recent jobs, such as clones and restores.
    #[command(after_help = command::events::JOBS_HELP)]
    Jobs,
    /// List, set or reset the database server's parameters.
    #[command(subcommand, after_help = command::parameter::HELP)]
    Parameter(command::parameter::ParameterCommand),
    /// Show or set the capacity range of a serverless cluster.
    #[command(after_help = command::capacity::HELP)]
    Capacity(command::capacity::CapacityArguments),
    /// Size the memory of instances.
    #[command(subcommand, after_help = command::parameter::CLASS_HELP)]
    InstanceClass(command::parameter::ClassCommand),
    /// List, set or remove the tags of a cluster, an instance or an endpoint.
    Tag(command::tag::TagArguments),
    /// Create, list, describe, stop, start or remove clusters.
    #[command(after_help = command::cluster::HELP)]
    Cluster {
        #[command(subcommand)]
        what: command::cluster::ClusterCommand,
    },
    /// Show, configure, verify or stop the cluster's continuous backup.
    #[command(after_help = command::backup::HELP)]
    Backup(command::backup::BackupArguments),
    /// Create a cluster from a backup or a snapshot (point-in-time restore).
    Restore(command::restore::RestoreArguments),
    /// Load a dump of MySQL, Aurora MySQL or MariaDB into a MariaDB or MySQL cluster.
    Import(command::import::ImportArguments),
    /// Write the cluster as a data directory of stock PostgreSQL.
    Export(command::export::ExportArguments),
    /// Create, list, copy, share and export snapshots.
    #[command(after_help = command::snapshot::HELP)]
    Snapshot {
        #[command(subcommand)]
        what: command::snapshot::SnapshotCommand,
    },
    /// Check PostgreSQL's settings, or restore those of its last successful start.
    #[command(after_help = command::settings::HELP)]
    Settings {
        #[command(subcommand)]
        what: Option<command::settings::SettingsCommand>,
    },
    /// List, add or remove readers (read replicas).
    #[command(after_help = command::reader::HELP)]
    Reader {
        #[command(subcommand)]
        what: command::reader::ReaderCommand,
    },
    /// List, add or remove endpoints.
    #[command(after_help = command::endpoint::HELP)]
    Endpoint {
        #[command(subcommand)]
        what: command::endpoint::EndpointCommand,
    },
    /// List the sessions of the endpoints, or terminate them.
    #[command(after_help = command::clients::HELP)]
    Clients(command::clients::ClientsArguments),
    /// Promote a reader, or start a new writer, in a planned failover.
    #[command(visible_alias = "switchover", after_help = command::reader::FAILOVER_HELP)]
    Failover {
        /// The reader to promote [default: an available reader of the lowest tier]
        #[arg(long, value_name = "NAME")]
        to: Option<String>,
    },
    /// Run the engine's client, psql, mariadb or mysql, on the cluster endpoint.
    #[command(after_help = command::sql::SQL_HELP)]
    Sql(command::sql::SqlArguments),
    /// Run psql on the cluster endpoint.
    #[command(after_help = command::sql::PSQL_HELP)]
    Psql(command::sql::SqlArguments),
    /// Show the log of a daemon.
    Logs(command::logs::LogsArguments),
    /// Show the versions of this build and of its formats.
    #[command(after_help = command::version::HELP)]
    Version,
    /// Supervise the daemons of the directory. `up` starts it.
    #[command(hide = true)]
    Agent,
    /// Run one daemon. The agent starts it.
    #[command(hide = true)]
    Role {
        /// storage, control, instance, proxy or backup.
        kind: String,
        /// Its name.
        name: String,
    },
}

/// The definition of the command line, for whatever is made from it: completions of shells, manual pages.
pub fn definition() -> clap::Command {
    help::with_groups(Arguments::command())
}

/// The whole program: does what its command line asks for. `version` is an argument so that a commit does not rebuild this crate.
pub fn main(version: &'static str, backend: &dyn Backend) -> ExitCode {
    let matches = definition().version(version).try_get_matches();
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => return failure::report_usage(&error),
    };
    let is_json = arguments.options.json;
    run(arguments, backend)
        .and_then(|code| output::finish().map(|()| code))
        .unwrap_or_else(|error| failure::report(error.into(), is_json))
}

fn run(arguments: Arguments, backend: &dyn Backend) -> Result<ExitCode> {
    let directory = arguments.options.directory()?;
    let session = Session::new(backend.service(&directory), directory, arguments.options);
    match arguments.command {
        Command::Up(arguments) => command::up::run(&session, *arguments),
        Command::Join(arguments) => command::join::run(&session, *arguments),
        Command::Host { what } => command::host::run(&session, what),
        Command::Ca { what } => command::ca::run(&session, what),
        Command::Global { what } => command::global::run(&session, what),
        Command::Down => command::down::run(&session),
        Command::Config { what } => command::config::run(&session, what),
        Command::Doctor { bundle } => command::doctor::run(&session, bundle.as_deref()),
        Command::Status { check } => command::status::run(&session, check),
        Command::Restart { name } => command::restart::restart(&session, name),
        Command::Reload => command::restart::reload(&session),
        Command::Upgrade(arguments) => command::upgrade::run(&session, arguments),
        Command::Engine { what } => command::engine::run(&session, what),
        Command::ConnectionString { endpoint } => command::connection_string::run(&session, endpoint),
        Command::Console(key) => command::api::console(&session, key),
        Command::Api { what } => command::api::run(&session, what),
        Command::Key { what } => command::key::run(&session, what),
        Command::Password { what } => command::password::run(&session, what),
        Command::Kill(daemon) => command::daemon::kill(&session, daemon),
        Command::Stop(daemon) => command::daemon::stop(&session, daemon),
        Command::Start(daemon) => command::daemon::start(&session, daemon),
        Command::Pause(daemon) => command::daemon::pause(&session, daemon),
        Command::Az { what } => command::daemon::zone(&session, what),
        Command::Storage { what } => command::storage::run(&session, what),
        Command::Log { what } => command::log::run(&session, what),
        Command::Encryption(arguments) => command::encryption::run(&session, arguments),
        Command::Metadata(arguments) => command::metadata::run(&session, arguments),
        Command::Retention { time } => command::retention::run(&session, time),
        Command::Backtrack(arguments) => command::backtrack::run(&session, arguments),
        Command::Clone(arguments) => command::clone::run(&session, arguments),
        Command::Metrics(arguments) => command::metrics::run(&session, arguments),
        Command::Alarm { what } => command::alarm::run(&session, what),
        Command::Insights(arguments) => command::insights::run(&session, arguments),
        Command::Cost(arguments) => command::cost::run(&session, arguments),
        Command::Events(arguments) => command::events::run(&session, arguments),
        Command::Audit(arguments) => command::audit::run(&session, arguments),
        Command::Subscription { what } => command::subscription::run(&session, what),
        Command::Model(command) => command::model::run(&session, command),
        Command::Function(command) => command::function::run(&session, command),
        Command::Bucket(command) => command::bucket::run(&session, command),
        Command::Jobs => command::events::jobs(&session),
        Command::Parameter(command) => command::parameter::run(&session, command),
        Command::Capacity(arguments) => command::capacity::run(&session, arguments),
        Command::InstanceClass(command) => command::parameter::run_class(&session, command),
        Command::Tag(arguments) => command::tag::run(&session, arguments),
        Command::Cluster { what } => command::cluster::run(&session, what),
        Command::Backup(arguments) => command::backup::run(&session, arguments),
        Command::Restore(arguments) => command::restore::run(&session, arguments),
        Command::Import(arguments) => command::import::run(&session, arguments),
        Command::Export(arguments) => command::export::run(&session, arguments),
        Command::Snapshot { what } => command::snapshot::run(&session, what),
        Command::Settings { what } => command::settings::run(&session, what),
        Command::Reader { what } => command::reader::run(&session, what),
        Command::Clients(arguments) => command::clients::run(&session, arguments),
        Command::Endpoint { what } => command::endpoint::run(&session, what),
        Command::Failover { to } => command::reader::failover(&session, to),
        Command::Sql(arguments) => command::sql::sql(&session, &arguments),
        Command::Psql(arguments) => command::sql::psql(&session, &arguments),
        Command::Logs(arguments) => command::logs::run(&session, arguments),
        Command::Version => command::version::run(&session),
        Command::Agent => {
            session.refuse_change_options("agent")?;
            require!(session.cluster.as_deref().is_none_or(|name| name == "main"), InvalidArgument,
                "the agent serves all clusters of the directory"; "leave out --cluster");
            backend.run_agent(&session.directory)
        }
        Command::Role { kind, name } => {
            session.refuse_change_options("role")?;
            backend.run_daemon(&session.directory, session.cluster.as_deref(), &kind, &name)
        }
    }
}
