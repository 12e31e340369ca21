//! `borealis clients`: lists the sessions of the endpoints, and terminates them.

use std::process::ExitCode;

use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand};
use control_api::instances::{Client, ListClients, TerminateClients, Termination};
use control_api::{require, word};

use crate::output;
use crate::session::Session;

/// The help of `clients`.
pub const HELP: &str = "\
Connections are pooled when there are more clients than backends. A pinned session keeps its backend, and is closed if that
backend ends. Clients that use a TLS version before 1.3, or an instance's own port, appear only in pg_stat_activity.

MariaDB's sessions are not pooled, and show their connection ID as the backend.";

const TERMINATE_HELP: &str = "\
Each session receives error 57P01, as after pg_terminate_backend, and its open transaction is rolled back. The exit code is 1 if
an id is unknown, or if a session has not ended within 3 seconds.

Examples:
  borealis clients terminate 1798653900123456
  borealis clients terminate --role app --database shop";

/// The command's arguments.
#[derive(Args)]
pub struct ClientsArguments {
    /// List only pinned sessions, whose state cannot move to another backend.
    #[arg(long = "tied", visible_alias = "pinned")]
    pinned: bool,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand)]
enum Action {
    /// Terminate the sessions that match all given conditions, whether or not they are attached to a backend.
    #[command(group = ArgGroup::new("sessions").required(true).multiple(true), after_help = TERMINATE_HELP)]
    Terminate {
        /// Session ids, as `borealis clients` shows them.
        #[arg(value_name = "ID", group = "sessions")]
        ids: Vec<u64>,
        /// The role that they logged in as.
        #[arg(long, value_name = "NAME", group = "sessions")]
        role: Option<String>,
        /// The database that they connected to.
        #[arg(long, value_name = "NAME", group = "sessions")]
        database: Option<String>,
    },
}

/// Runs the command.
pub fn run(session: &Session, arguments: ClientsArguments) -> Result<ExitCode> {
    let is_pinned_only = arguments.pinned;
    let Some(Action::Terminate { ids, role, database }) = arguments.action else {
        return session.run(ListClients { is_pinned_only }, |clients| print!("{}", table(clients)));
    };
    require!(!is_pinned_only, InvalidArgument, "--pinned only filters the list";
        "pass the ids from `borealis clients --pinned` to `terminate`");
    session.run_and_check(
        TerminateClients { ids, role, database },
        print_termination,
        Termination::check,
    )
}

fn print_termination(Termination { terminated, .. }: &Termination) {
    if !terminated.is_empty() {
        print!("{}", table(terminated));
    }
    println!("sessions terminated: {}", terminated.len());
}

fn table(clients: &[Client]) -> String {
    let row = |client: &Client| {
        // A client chooses these names, and a terminal must not interpret them.
        let [role, database, application] =
            [&client.role, &client.database, &client.application].map(|name| name.escape_debug().to_string());
        [
            client.id.to_string(),
            word(&client.address),
            role,
            database,
            application,
            client.instance.clone(),
            word(&client.pid),
            client.pinned_by.clone().unwrap_or_default(),
        ]
    };
    let heading = [
        "id",
        "client",
        "role",
        "database",
        "application",
        "instance",
        "backend",
        "pinned by",
    ];
    output::table(heading, clients.iter().map(row))
}
