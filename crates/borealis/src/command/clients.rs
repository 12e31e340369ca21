//! `borealis clients`: who is connected to the endpoints, and who is tied to a backend.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use proxy::LentClient;
use wire_format::handover::Call;

use crate::layout::{Cluster, Layout};
use crate::setup::configuration;

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Carries it out.
pub fn run(layout: &Layout, tied_only: bool, as_json: bool) -> Result<ExitCode> {
    let socket = configuration::of_proxy(layout, &Cluster::load(layout)?)?.handover_socket;
    let socket = socket.context("no client is lent: `handover_socket` is null in config/proxy.json")?;
    let ask = || -> Result<Vec<LentClient>> {
        let mut stream = UnixStream::connect(&socket)?;
        stream.set_read_timeout(Some(ANSWER_LIMIT))?;
        stream.write_all(Call::List.to_string().as_bytes())?;
        Ok(serde_json::from_reader(std::io::BufReader::new(stream))?)
    };
    let mut clients = ask().map_err(|error| {
        anyhow::anyhow!("the proxy does not answer: {error}\nhint:  `borealis status` shows how it is")
    })?;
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
    let widths: [usize; 7] = std::array::from_fn(width);
    let line = |row: &[String; 7]| {
        let cells: Vec<_> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:<width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}
