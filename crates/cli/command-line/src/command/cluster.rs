//! `borealis cluster`, and what all commands share that create one.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::clusters::{
    ClusterDescription, ClusterOptions, CreateCluster, CreatedCluster, DescribeCluster, Described, ListClusters,
    ListedCluster, RemoveCluster, SetDeletionProtection, StartCluster, StartedCluster, StopCluster,
};
use control_api::engine::{EngineName, EngineVersion};
use control_api::word;
use units::ByteCount;

use super::encryption::KeyArguments;
use super::import_source::ImportOption;
use crate::owner::{continue_as_owner, continue_here_as_owner};
use crate::session::Session;

pub const HELP: &str = "\
A directory starts with the cluster main, and can have others of any engine. They share the storage nodes, the control process
and the agent. Each has its own volume, instances, endpoints and settings; `--cluster NAME` selects one for any command. A stopped
cluster runs no server, also after `down` and `up`. Its volume is still repaired, and it can be cloned and backtracked.

Examples:
  borealis cluster create shop --engine mariadb
  borealis cluster list
  borealis cluster protect shop
  borealis cluster stop staging
  borealis cluster remove staging";

/// What `borealis cluster` does.
#[derive(Subcommand)]
pub enum ClusterCommand {
    /// List the clusters of the directory.
    List,
    /// Show a cluster's desired state: ids, tags, versions of its settings, and its backup policy.
    Describe {
        /// The cluster [default: that of --cluster, or main]
        name: Option<String>,
    },
    /// Create an empty cluster, or import one from stock PostgreSQL.
    Create {
        #[command(flatten)]
        new: NewClusterArguments,
        /// postgresql, mariadb or mysql.
        #[arg(long, value_name = "ENGINE", default_value = "postgresql")]
        engine: EngineName,
        /// Such as 17, 17.10 (or later), 11.8 or 8.4 [default: newest PostgreSQL, or the system's MariaDB]
        #[arg(long, value_name = "VERSION")]
        engine_version: Option<EngineVersion>,
        #[command(flatten)]
        import: ImportOption,
        /// The locale of PostgreSQL's databases, such as en_US.UTF-8 [default: C.UTF-8]
        #[arg(long, value_name = "LOCALE")]
        locale: Option<String>,
        /// Do not start the automatic backup, which keeps one day in the default store.
        #[arg(long)]
        no_backup: bool,
        /// The number of readers [default: 1 with PostgreSQL]
        #[arg(long, value_name = "N")]
        readers: Option<usize>,
        /// The number of writers; MariaDB can have up to 4 [default: 1]
        #[arg(long, value_name = "N")]
        writers: Option<usize>,
    },
    /// Stop a cluster's servers and endpoints, and keep its data.
    Stop {
        /// The cluster, such as main.
        name: String,
    },
    /// Start a stopped cluster, and return when it answers.
    Start {
        /// The cluster, such as main.
        name: String,
    },
    /// Turn on deletion protection, so that the cluster cannot be removed.
    Protect {
        /// The cluster, such as main.
        name: String,
    },
    /// Turn off deletion protection.
    Unprotect {
        /// The cluster, such as main.
        name: String,
    },
    /// Delete a stopped cluster and its data permanently. Its clones keep theirs.
    Remove {
        /// The cluster, such as staging.
        name: String,
    },
}

/// What every command takes that creates a cluster.
#[derive(Args)]
pub struct NewClusterArguments {
    /// The new cluster's name.
    name: String,
    /// The port of its cluster endpoint [default: the next free one after main's]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    #[command(flatten)]
    master: Box<KeyArguments>,
}

/// The same for a clone or a restore.
#[derive(Args)]
pub struct CopyArguments {
    #[command(flatten)]
    pub new: NewClusterArguments,
    /// Let its subscriptions and scheduled jobs run, although the original's may be running, too.
    #[arg(long)]
    pub with_jobs: bool,
}

impl NewClusterArguments {
    pub fn options(&self) -> ClusterOptions {
        ClusterOptions {
            name: self.name.clone(),
            port: self.port,
            encryption: self.master.options(),
        }
    }
}

pub fn run(session: &Session, what: ClusterCommand) -> Result<ExitCode> {
    match what {
        ClusterCommand::List => session.run(ListClusters, |listed| print_list(listed)),
        ClusterCommand::Describe { name } => session.run(DescribeCluster { name }, print_description),
        ClusterCommand::Create {
            new,
            engine,
            engine_version,
            readers,
            writers,
            import,
            locale,
            no_backup,
        } => {
            let (import_hba, import) = (import.hba_file()?, import.source()?);
            if import.is_some() {
                continue_here_as_owner(&session.directory)?;
            }
            let request = CreateCluster {
                options: new.options(),
                engine,
                engine_version,
                readers_count: readers,
                writers_count: writers,
                import,
                import_hba,
                without_backup: no_backup,
                locale,
                defaults: None,
            };
            session.run(request, print_created)
        }
        ClusterCommand::Stop { name } => session.run(StopCluster { name }, |stopped| {
            println!("{} is stopped; the data is kept", stopped.name)
        }),
        ClusterCommand::Start { name } => session.run(StartCluster { name }, print_started),
        ClusterCommand::Protect { name } => protect(session, name, true),
        ClusterCommand::Unprotect { name } => protect(session, name, false),
        ClusterCommand::Remove { name } => {
            // It prunes the automatic backup.
            continue_as_owner(&session.directory)?;
            session.run(RemoveCluster { name }, |removed| {
                println!("{} is removed", removed.name)
            })
        }
    }
}

fn protect(session: &Session, name: String, is_enabled: bool) -> Result<ExitCode> {
    let state = if is_enabled { "on" } else { "off" };
    session.run(SetDeletionProtection { name, is_enabled }, |changed| {
        println!("the deletion protection of {} is {state}", changed.name)
    })
}

pub fn print_created(created: &CreatedCluster) {
    print_started(&created.started);
    if let Some(left) = created.unfetched_bytes.map(ByteCount) {
        let name = &created.started.name;
        println!(
            "{left} are read from the store when needed, and fetched meanwhile: `borealis status --cluster {name}` shows how far"
        );
    }
}

fn print_started(started: &StartedCluster) {
    started.notices.iter().for_each(|notice| println!("{notice}"));
    println!("cluster endpoint: {}", started.endpoint);
    if let Some(url) = &started.reader_endpoint {
        println!("reader endpoint:  {url}");
    }
}

fn print_list(listed: &[ListedCluster]) {
    let width = listed.iter().map(|one| one.name.chars().count()).fold(12, usize::max);
    println!(
        "{:<width$} {:<11} {:>5}  {:<12} {:<13} origin",
        "cluster", "state", "port", "folder", "engine"
    );
    for one in listed {
        // Additional clusters are in `clusters/NUMBER`.
        let number = one.directory.file_name().filter(|_| one.name != "main");
        let folder = number.map_or("./".to_owned(), |number| format!("./clusters/{}", number.display()));
        let role = one
            .global
            .iter()
            .map(|global| format!("{} of the global database {}", word(&global.role), global.name));
        let origin = Vec::from_iter(one.origin.iter().cloned().chain(role)).join("; ");
        let (state, engine) = (
            word(&one.state),
            format!("{} {}", word(&one.engine), word(&one.engine_version)),
        );
        let line = format!(
            "{:<width$} {state:<11} {:>5}  {folder:<12} {engine:<13} {origin}",
            one.name, one.port
        );
        println!("{}", line.trim_end());
    }
}

fn print_description(description: &ClusterDescription) {
    let print = |kind: &str, Described { id, name, tags }: &Described| {
        let tags = String::from_iter(tags.iter().map(|(key, value)| format!("  {key}={value}")));
        println!("{kind:<9} {name:<16} {id}{tags}");
    };
    print("cluster", &description.cluster);
    let state = if description.is_stopped { "stopped" } else { "running" };
    println!(
        "desired   {} {}, {state}, generation {}",
        word(&description.engine),
        word(&description.engine_version),
        description.generation
    );
    if description.has_deletion_protection {
        println!("deletion  protected");
    }
    description
        .instances
        .iter()
        .for_each(|instance| print("instance", instance));
    description
        .endpoints
        .iter()
        .for_each(|endpoint| print("endpoint", endpoint));
    for (file, version) in &description.settings {
        println!("settings  {file}, version {version}");
    }
    if let Some(backup) = &description.backup {
        println!(
            "backup    {}, every {} s, kept for {} s",
            backup.location, backup.every_seconds, backup.keep_seconds
        );
    }
}
