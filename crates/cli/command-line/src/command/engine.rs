//! `borealis engine`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::engine::{EngineName, EngineVersion};
use control_api::hosts::{InstallEngine, ListEngines, ListedEngine};

use crate::output;
use crate::session::Session;

pub const HELP: &str = "\
`install` needs micromamba, mamba or conda in PATH. It uses /opt as root, and otherwise ~/.local/opt, unless BOREALIS_ENGINES
names another folder. Repeat it after an interruption. MariaDB comes from the system's packages.

Examples:
  borealis engine list
  borealis engine install mysql 8.4
  borealis engine install postgresql 18";

/// Subcommands of `borealis engine`.
#[derive(Subcommand)]
pub enum EngineCommand {
    /// List the supported versions, and the servers that this host has.
    List,
    /// Install a server from conda-forge on this host.
    Install {
        /// postgresql or mysql.
        engine: EngineName,
        /// A major version, such as 18 or 8.4 [default: the newest]
        #[arg(value_name = "VERSION")]
        engine_version: Option<EngineVersion>,
    },
}

pub fn run(session: &Session, command: Option<EngineCommand>) -> Result<ExitCode> {
    match command.unwrap_or(EngineCommand::List) {
        EngineCommand::List => session.run(ListEngines, |all| {
            print!(
                "{}",
                output::table(["engine", "version", "release", "server"], all.iter().map(row))
            )
        }),
        EngineCommand::Install { engine, engine_version } => {
            session.run(InstallEngine { engine, engine_version }, |installed| {
                let [name, version, release, server] = row(installed);
                println!("{} {release} is installed: {server}", engine.title());
                println!("`borealis up --engine {name} --engine-version {version}` creates a cluster with it");
            })
        }
    }
}

fn row(listed: &ListedEngine) -> [String; 4] {
    let server = listed.server.as_ref().map(|server| server.display().to_string());
    [
        listed.engine.title().to_lowercase(),
        listed.engine_version.to_string(),
        listed.release.clone().unwrap_or("-".to_owned()),
        server.or(listed.problem.clone()).unwrap_or_default(),
    ]
}
