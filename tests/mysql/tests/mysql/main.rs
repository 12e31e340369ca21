//! Clusters of MySQL.

mod compression;
mod early_release;
mod encryption;
mod engines;
mod functions;
mod hosts;
mod kills;
mod master_users;
mod moving_in;
mod operations;
mod readers;
mod refusals;
mod replication;
mod same_rows;
mod server_bugs;
mod sessions;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use mysql::prelude::Queryable;
use mysql::{Conn, Opts, OptsBuilder, Row};
use mysql_tests::{ENGINE, SERVER_VARIABLE, stock};
use test_support::mysql_server as server;

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a cluster with these settings. `None`: the test is skipped.
fn up(name: &str, settings: &[(&str, &str)]) -> Result<Option<Cluster>> {
    let Some(server) = server() else { return Ok(None) };
    mysql_tests::up(name, &server, settings).map(Some)
}

fn connect(url: &str) -> Result<Conn> {
    let options = OptsBuilder::from_opts(Opts::from_url(url)?).prefer_socket(false);
    Ok(Conn::new(options.read_timeout(Some(STATEMENT_TIMEOUT)))?)
}

/// Runs statements in a new session. Returns the rows of all, with tabs between their fields.
fn sql(url: &str, statements: &str) -> Result<String> {
    let (mut connection, mut lines) = (connect(url)?, Vec::new());
    for statement in statements.split(';') {
        let rows: Vec<Row> = connection.query(statement).with_context(|| statement.to_owned())?;
        let field = |value| mysql::from_value::<Option<String>>(value).unwrap_or("NULL".to_owned());
        lines.extend(
            rows.into_iter()
                .map(|row| Vec::from_iter(row.unwrap().into_iter().map(field)).join("\t")),
        );
    }
    Ok(lines.join("\n"))
}

fn error_of<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.map_or_else(|error| format!("{error:#}"), |rows| format!("no error, but {rows:?}"))
}

/// Gives an order that ends the writer, and waits until one of a later epoch answers.
fn replace_writer(cluster: &Cluster, order: &[&str]) -> Result<()> {
    cluster.replace_writer_asking(order, |query| sql(cluster.url(), query))
}

/// Insists that every table of a database is sound, and returns their checksums.
fn checked(url: &str, database: &str) -> Result<String> {
    let tables = sql(url, &format!("SHOW TABLES FROM {database}"))?.replace('\n', ", ");
    let said = sql(url, &format!("USE {database}; CHECK TABLE {tables}"))?;
    ensure!(said.lines().all(|line| line.ends_with("status\tOK")), "{said}");
    sql(url, &format!("USE {database}; CHECKSUM TABLE {tables}"))
}
