//! Clusters of MySQL.

mod engines;
mod hosts;
mod kills;
mod operations;
mod refusals;
mod replication;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use mysql::prelude::Queryable;
use mysql::{Conn, Opts, OptsBuilder, Row};

const ENGINE: [&str; 4] = ["--engine", "mysql", "--engine-version", "8.4"];
const SERVER_VARIABLE: &str = "BOREALIS_MYSQLD";
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);

/// The path of `mysqld`. `None`: the test is skipped.
fn server() -> Option<String> {
    let Some(programs) = std::env::var_os(test_support::MYSQL_VARIABLE) else {
        test_support::skip("MySQL 8.4 is not installed");
        return None;
    };
    Some(Path::new(&programs).join("mysqld").display().to_string())
}

/// Starts a cluster with these settings. `None`: the test is skipped.
fn up(name: &str, settings: &[(&str, &str)]) -> Result<Option<Cluster>> {
    let Some(server) = server() else { return Ok(None) };
    let mut cluster = Cluster::prepare(name, &[])?;
    cluster.set_variable(SERVER_VARIABLE, &server);
    for (name, value) in settings {
        cluster.set_variable(&format!("BOREALIS_MYSQL_{}", name.to_ascii_uppercase()), value);
    }
    cluster.borealis(&[&["up", "--port", &cluster.port().to_string()][..], &ENGINE].concat())?;
    cluster.connect()?;
    Ok(Some(cluster))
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

fn error_of(result: Result<String>) -> String {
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
