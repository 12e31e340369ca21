//! The commands of the program: arguments and output.
//!
//! | module | job |
//! |---|---|
//! | `command` | what a person asks for |
//! | `output` | what a command says, also when nobody listens |
//! | `help` | what `--help` teaches beside the names of things |

// First: its macros count for what follows.
#[macro_use]
mod output;

mod command;
mod failure;
mod help;
mod options;
mod progress;
mod session;

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use cluster_config::engine_name::EngineFacts;

use cluster_config::engine_name::Feature;
use cluster_config::engines::Libraries;
use cluster_config::layout::{self, Cluster, Layout};
use cluster_config::surface::daemon::Kind;
use options::GlobalOptions;
use session::Session;
use cluster_config::surface::order::Verb;

/// PostgreSQL or MariaDB on a six-way replicated, log-structured storage volume.
#[derive(Parser)]
#[command(version, after_help = help::ALL)]
struct Arguments {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Make the cluster if it is not there, start everything, and print where to connect.
    Up(command::up::UpArguments),
    /// Stop everything, within a minute even without a quorum, and keep the data.
    #[command(after_help = help::DOWN)]
    Down,
    /// Show cluster health, instances and endpoints.
    #[command(after_help = help::STATUS)]
    Status {
        /// As JSON, for scripts.
        #[arg(long)]
        json: bool,
        /// Print only the health, and exit with 0 (healthy), 3 (degraded), 4 (unavailable) or 5 (stopped).
        #[arg(long)]
        check: bool,
    },
    /// Restart all instances, or one daemon, gracefully and with the current settings.
    #[command(after_help = command::restart::RESTART_HELP)]
    Restart {
        /// writer, reader-1, storage-1, control, proxy, backup and so on [default: all instances]
        name: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Apply changed settings without a restart, and list those that need one.
    #[command(after_help = command::restart::RELOAD_HELP)]
    Reload {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print the URL of an endpoint, with its password.
    #[command(after_help = command::connection_string::HELP)]
    ConnectionString {
        /// cluster, reader, or the name of a custom endpoint.
        #[arg(default_value = "cluster")]
        endpoint: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Reset the administrator's password.
    Password {
        #[command(subcommand)]
        what: command::password::PasswordCommand,
    },
    /// Kill a process with SIGKILL; it is started again. `kill writer` hits the server, `kill instance-1` its
    /// instance process.
    #[command(after_help = help::KILL)]
    Kill {
        /// storage-1 and so on, instance-1 and so on, writer, control or proxy.
        name: String,
    },
    /// Stop a process; it stays down until `start`.
    #[command(after_help = help::STOP)]
    Stop {
        /// storage-1 and so on, instance-1 and so on, writer, control or proxy.
        name: String,
    },
    /// Start a process that was stopped, or wake one that was paused.
    #[command(after_help = help::START)]
    Start {
        /// storage-1 and so on, instance-1 and so on, writer, control or proxy.
        name: String,
    },
    /// Freeze every process of NAME with SIGSTOP, until `start`.
    #[command(after_help = help::PAUSE)]
    Pause {
        /// storage-1 and so on, instance-1 and so on, writer, control or proxy.
        name: String,
    },
    /// Take a whole zone of storage nodes away, or bring it back.
    #[command(after_help = help::ZONE)]
    Az {
        #[command(subcommand)]
        what: ZoneCommand,
    },
    /// Show, add, replace, drain or remove storage nodes.
    #[command(after_help = help::STORAGE)]
    Storage {
        #[command(subcommand)]
        what: command::storage::StorageCommand,
    },
    /// Make the log that PostgreSQL wrote again from the storage nodes.
    Log {
        #[command(subcommand)]
        what: command::log::LogCommand,
    },
    /// Show for how long old versions of pages, and the log, are kept, or keep them for another time.
    #[command(after_help = help::RETENTION)]
    Retention {
        /// 0, or a time such as 90s, 10m or 72h.
        #[arg(value_name = "TIME", value_parser = command::values::retention)]
        time: Option<u64>,
    },
    /// Go back to an earlier second of the retention window, or forward again.
    Backtrack(command::backtrack::BacktrackArguments),
    /// Make a further cluster, as another one is or was, without copying it.
    Clone(command::clone::CloneArguments),
    /// Show, stop, start or remove the clusters of the directory.
    #[command(after_help = command::cluster::HELP)]
    Cluster {
        #[command(subcommand)]
        what: command::cluster::ClusterCommand,
    },
    /// Show the cluster's continuous backup, begin or end it, or check it.
    #[command(after_help = command::backup::HELP)]
    Backup(command::backup::BackupArguments),
    /// Make a further cluster from a backup or a snapshot.
    Restore(command::restore::RestoreArguments),
    /// Keep states of the cluster in its backup for good, and pass them on.
    #[command(after_help = command::snapshot::HELP)]
    Snapshot {
        #[command(subcommand)]
        what: command::snapshot::SnapshotCommand,
    },
    /// Show what keeps PostgreSQL from starting, and what has changed since it started last; or put that back.
    #[command(after_help = command::settings::HELP)]
    Settings {
        #[command(subcommand)]
        what: Option<command::settings::SettingsCommand>,
    },
    /// Add or remove readers.
    #[command(after_help = help::READER)]
    Reader {
        #[command(subcommand)]
        what: command::reader::ReaderCommand,
    },
    /// Show, add or remove endpoints.
    #[command(after_help = help::ENDPOINT)]
    Endpoint {
        #[command(subcommand)]
        what: command::endpoint::EndpointCommand,
    },
    /// List the sessions of the endpoints, or terminate them.
    #[command(after_help = help::CLIENTS)]
    Clients(command::clients::ClientsArguments),
    /// Fence the writer, and make a reader or a new instance the next one.
    #[command(after_help = help::FAILOVER)]
    Failover {
        /// The reader that is to be the writer [default: the one of the lowest tier]
        #[arg(long, value_name = "NAME")]
        to: Option<String>,
    },
    /// Run the engine's client on the cluster endpoint: psql, or mariadb.
    #[command(after_help = help::SQL)]
    Sql {
        /// Arguments for the client, behind `--`.
        #[arg(last = true)]
        arguments: Vec<String>,
    },
    /// Run psql on the cluster endpoint.
    #[command(after_help = help::PSQL)]
    Psql {
        /// Arguments for psql, behind `--`.
        #[arg(last = true)]
        arguments: Vec<String>,
    },
    /// Show the log of a process.
    #[command(after_help = help::LOGS)]
    Logs {
        /// Go on showing what is added, until Ctrl-C.
        #[arg(short, long)]
        follow: bool,
        /// storage-1 and so on, instance-1 and so on, writer, control, proxy or agent.
        name: String,
    },
    /// Show the versions of this build and of the formats that it reads.
    #[command(after_help = help::VERSION)]
    Version,
    /// Keep everything of a cluster running. Started by `up`.
    #[command(hide = true)]
    Agent,
    /// One of the daemons. Started by the agent.
    #[command(hide = true)]
    Role {
        /// storage, control, instance, proxy or backup.
        kind: Kind,
        /// Its name.
        name: String,
    },
}

impl Command {
    /// What it needs of the cluster's engine.
    fn feature(&self) -> Option<Feature> {
        match self {
            Command::Psql { .. } => Some(Feature::Psql),
            Command::Reader { .. } => Some(Feature::Readers),
            Command::Clients(_) => Some(Feature::LentClients),
            Command::Log { .. } => Some(Feature::LogExport),
            Command::Settings { .. } => Some(Feature::SettingsHistory),
            Command::Snapshot {
                what: command::snapshot::SnapshotCommand::Export(_),
            } => Some(Feature::SnapshotExport),
            _ => None,
        }
    }
}

#[derive(Subcommand)]
enum ZoneCommand {
    /// Kill the storage nodes of a zone and keep them down.
    Fail {
        /// Which.
        #[arg(value_parser = ["a", "b", "c"])]
        zone: String,
    },
    /// Start them again.
    Restore {
        /// Which.
        #[arg(value_parser = ["a", "b", "c"])]
        zone: String,
    },
}

/// The definition of the command line, for whatever is made from it: completions of shells, manual pages.
pub fn definition() -> clap::Command {
    Arguments::command()
}

/// The whole program: does what its command line asks for. `version` is an argument so that a commit does not rebuild this crate.
pub fn main(version: &'static str, libraries: Libraries) -> ExitCode {
    let matches = definition().version(version).try_get_matches();
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => return failure::report_usage(&error),
    };
    let is_json = arguments.options.json;
    run(arguments, libraries)
        .and_then(|code| output::finish().map(|()| code))
        .unwrap_or_else(|error| failure::report(error.into(), is_json))
}

fn run(arguments: Arguments, libraries: Libraries) -> Result<ExitCode> {
    let home = Layout::new(arguments.options.directory()?);
    let service = Box::new(operations::Operations::new(home.directory().to_owned(), libraries));
    let session = Session::new(service, arguments.options);
    let layout = home.named(session.cluster.as_deref().unwrap_or(layout::FIRST_NAME))?;
    if let Some(feature) = arguments.command.feature() {
        Cluster::load(&layout)?.engine.require(feature)?;
    }
    match arguments.command {
        Command::Up(_) | Command::Down | Command::Agent if !layout.is_home() => bail!(
            "that is for all clusters of the directory\nhint:  `borealis cluster start {0}` and `borealis cluster stop {0}` are for one",
            layout.name()
        ),
        Command::Up(up) => command::up::run(&layout, up, libraries),
        Command::Down => command::down::run(&layout),
        Command::Status { json, check } => command::status::run(&layout, json, check),
        Command::Restart { name, json } => command::restart::restart(&layout, name.as_deref(), json),
        Command::Reload { json } => command::restart::reload(&layout, json),
        Command::ConnectionString { endpoint, json } => command::connection_string::run(&layout, &endpoint, json),
        Command::Password { what } => command::password::run(&layout, what),
        Command::Kill { name } => command::order(&layout, Verb::Kill, &name),
        Command::Stop { name } => command::order(&layout, Verb::Stop, &name),
        Command::Start { name } => command::order(&layout, Verb::Start, &name),
        Command::Pause { name } => command::order(&layout, Verb::Pause, &name),
        Command::Az { what } => match what {
            ZoneCommand::Fail { zone } => command::order(&layout, Verb::AzFail, &zone),
            ZoneCommand::Restore { zone } => command::order(&layout, Verb::AzRestore, &zone),
        },
        Command::Storage { what } => command::storage::run(&home, what),
        Command::Log { what } => command::log::run(&layout, what),
        Command::Retention { time } => command::retention::run(&layout, time),
        Command::Backtrack(arguments) => command::backtrack::run(&layout, arguments),
        Command::Clone(arguments) => command::clone::run(&layout, arguments),
        Command::Cluster { what } => command::cluster::run(&layout, what),
        Command::Backup(arguments) => command::backup::run(&layout, arguments),
        Command::Restore(arguments) => command::restore::run(&layout, arguments),
        Command::Snapshot { what } => command::snapshot::run(&layout, what),
        Command::Settings { what } => command::settings::run(&layout, what),
        Command::Reader { what } => command::reader::run(&layout, what),
        Command::Clients(arguments) => command::clients::run(&layout, arguments),
        Command::Endpoint { what } => command::endpoint::run(&layout, what),
        Command::Failover { to } => command::reader::failover(&layout, to.as_deref()),
        Command::Sql { arguments } | Command::Psql { arguments } => command::sql::run(&layout, &arguments),
        Command::Logs { follow, name } => command::logs(&layout, &name, follow),
        Command::Version => command::version(),
        Command::Agent => agent::run(&layout),
        Command::Role { kind, name } => Ok(daemons::run(&layout, kind, &name)),
    }
}
