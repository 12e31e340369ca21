//! `borealis connection-string`: the one command that shows the password on a terminal.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde::Serialize;

use crate::output;
use cluster_config::layout::{Cluster, Layout};

/// Its help.
pub const HELP: &str = "\
Other commands mask the password on a terminal. This one also works while the cluster is stopped.

Examples:
  psql \"$(borealis connection-string)\"
  borealis connection-string reader
  borealis connection-string --json | jq -r .password";

/// What `--json` prints.
#[derive(Serialize)]
pub(super) struct ConnectionString {
    endpoint: String,
    pub(super) url: String,
    port: u16,
    password: String,
}

impl ConnectionString {
    pub(super) fn of(layout: &Layout, endpoint: &str) -> Result<ConnectionString> {
        let cluster = Cluster::load(layout)?;
        let mut ports = vec![("cluster", cluster.port)];
        ports.extend(cluster.reader_port.map(|port| ("reader", port)));
        ports.extend(
            cluster
                .endpoints
                .iter()
                .map(|custom| (custom.name.as_str(), custom.port)),
        );
        let Some(&(_, port)) = ports.iter().find(|(name, _)| *name == endpoint) else {
            let names: Vec<&str> = ports.iter().map(|(name, _)| *name).collect();
            bail!(
                "there is no endpoint {endpoint:?}\nhint:  name one of: {}",
                names.join(", ")
            );
        };
        Ok(ConnectionString {
            endpoint: endpoint.to_owned(),
            url: layout.url(port)?,
            port,
            password: layout.password()?,
        })
    }
}

/// Prints the URL of an endpoint.
pub fn run(layout: &Layout, endpoint: &str, as_json: bool) -> Result<ExitCode> {
    let connection = ConnectionString::of(layout, endpoint)?;
    if as_json {
        output::json(&connection)?;
    } else {
        output::show(format!("{}\n", connection.url).as_bytes());
    }
    Ok(ExitCode::SUCCESS)
}
