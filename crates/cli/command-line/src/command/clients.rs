//! `borealis clients`: lists the sessions of the endpoints, and terminates them.

use std::io::{BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{ArgGroup, Args, Subcommand};
use proxy::{LentClient, Selection, Termination};
use serde::de::DeserializeOwned;
use wire_format::handover::Call;

use cluster_config::layout::{Cluster, Layout};
use cluster_config::setup::configuration;

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The command's arguments.
#[derive(Args)]
pub struct ClientsArguments {
    /// Only those whose sessions hold what cannot move to another backend.
    #[arg(long)]
    tied: bool,
    /// For programs.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand)]
enum Action {
    /// End the sessions that match all given conditions, whether or not they have a backend.
    #[command(group = ArgGroup::new("sessions").required(true).multiple(true), after_help = crate::help::CLIENTS_TERMINATE)]
    Terminate {
        /// Session ids, as `borealis clients` shows them.
        #[arg(value_name = "ID", group = "sessions")]
        ids: Vec<u64>,
        /// The role name with which they logged in.
        #[arg(long, value_name = "NAME", group = "sessions")]
        role: Option<String>,
        /// The database to which they connected.
        #[arg(long, value_name = "NAME", group = "sessions")]
        database: Option<String>,
    },
}

/// Carries it out.
pub fn run(layout: &Layout, arguments: ClientsArguments) -> Result<ExitCode> {
    let Some(Action::Terminate { ids, role, database }) = arguments.action else {
        return list(layout, arguments.tied, arguments.json);
    };
    ensure!(
        !arguments.tied,
        "--tied only filters the list\nhint:  pass the ids from `borealis clients --tied` to `terminate`"
    );
    terminate(layout, &Selection { ids, role, database }, arguments.json)
}

fn terminate(layout: &Layout, selection: &Selection, as_json: bool) -> Result<ExitCode> {
    let outcome: Termination = ask(layout, Call::Terminate, Some(selection))?;
    match (as_json, &outcome.terminated[..]) {
        (true, _) => println!("{}", serde_json::to_string_pretty(&outcome)?),
        (false, []) => println!("sessions terminated: 0"),
        (false, clients) => println!("{}sessions terminated: {}", table(clients), clients.len()),
    }
    let pending: Vec<_> = outcome.pending.iter().map(|client| client.id.to_string()).collect();
    ensure!(
        pending.is_empty(),
        "these sessions have not ended yet: {}\nhint:  they end as soon as their backends react; check `borealis status`",
        pending.join(", ")
    );
    let is_unknown = |id: &&u64| outcome.terminated.iter().all(|client| client.id != **id);
    let unknown: Vec<_> = selection.ids.iter().filter(is_unknown).map(u64::to_string).collect();
    ensure!(
        unknown.is_empty(),
        "no matching session has the id {}\nhint:  `borealis clients` lists the ids",
        unknown.join(", ")
    );
    Ok(ExitCode::SUCCESS)
}

fn ask<T: DeserializeOwned>(layout: &Layout, call: Call, selection: Option<&Selection>) -> Result<T> {
    let socket = configuration::of_proxy(layout, &Cluster::load(layout)?)?.handover_socket;
    let socket = socket.context("no client is lent: `handover_socket` is null in config/proxy.json")?;
    let exchange = || -> Result<T> {
        let mut stream = UnixStream::connect(&socket)?;
        stream.set_read_timeout(Some(ANSWER_LIMIT))?;
        stream.write_all(call.to_string().as_bytes())?;
        if let Some(selection) = selection {
            stream.read_exact(&mut [0])?;
            stream.write_all(&serde_json::to_vec(selection)?)?;
            stream.shutdown(Shutdown::Write)?;
        }
        Ok(serde_json::from_reader(BufReader::new(stream))?)
    };
    exchange().map_err(|error| anyhow!("the proxy does not answer: {error}\nhint:  `borealis status` shows how it is"))
}

fn list(layout: &Layout, tied_only: bool, as_json: bool) -> Result<ExitCode> {
    let mut clients: Vec<LentClient> = ask(layout, Call::List, None)?;
    clients.retain(|client| client.tie.is_some() || !tied_only);
    clients.sort_by(|one, other| {
        (&one.database, &one.role, one.address).cmp(&(&other.database, &other.role, other.address))
    });
    match as_json {
        true => println!("{}", serde_json::to_string_pretty(&clients)?),
        false => print!("{}", table(&clients)),
    }
    Ok(ExitCode::SUCCESS)
}

fn table(clients: &[LentClient]) -> String {
    let shown = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let row = |client: &LentClient| {
        // A client chooses these, and a terminal must not act on them.
        let [role, database, application] =
            [&client.role, &client.database, &client.application].map(|name| name.escape_debug().to_string());
        let (address, pid) = (
            client.address.map(|address| address.to_string()),
            client.pid.map(|pid| pid.to_string()),
        );
        [
            client.id.to_string(),
            shown(address),
            role,
            database,
            application,
            client.instance.clone(),
            shown(pid),
            client.tie.clone().unwrap_or_default(),
        ]
    };
    let head = [
        "id",
        "client",
        "role",
        "database",
        "application",
        "instance",
        "backend",
        "tied by",
    ]
    .map(str::to_owned);
    let rows: Vec<_> = [head].into_iter().chain(clients.iter().map(row)).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; 8] = std::array::from_fn(width);
    let line = |row: &[String; 8]| {
        let cells: Vec<_> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:<width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
