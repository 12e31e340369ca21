//! Connections to either engine at one host's endpoint.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio_postgres::error::{DbError, Severity, SqlState};

use crate::{Lines, Session};

/// The port of the cluster endpoint on every host, for both engines.
pub const PORT: u16 = 5433;
/// With these options a client gives up a silent host. This driver counts `tcp_user_timeout` in seconds, unlike libpq.
const KEEPALIVES: &str = "keepalives_idle=1&keepalives_interval=1&tcp_user_timeout=10";
/// MariaDB's client prints this after each answer.
const DONE: &str = "-- done --";
/// A lock timeout, a deadlock and a read-only server: after these errors of MariaDB a statement has had no effect.
const MARIADB_FAILURES: [&str; 3] = ["ERROR 1205", "ERROR 1213", "ERROR 1290"];

/// A user of either engine.
#[derive(Clone)]
pub struct Account {
    scheme: String,
    user: String,
    password: String,
}

/// A session with either engine.
pub enum Connection {
    /// Through a driver.
    Postgresql(Box<Session>),
    /// Through the program `mariadb`.
    Mariadb {
        /// That program.
        client: Child,
        /// Its output.
        lines: Lines,
        /// How long a statement may take.
        timeout: Duration,
        /// The lines of input so far.
        lines_count: usize,
    },
}

/// What an error says about the statement that caused it.
pub enum Verdict {
    Failed,
    Unknown,
    Disconnected,
}

impl Account {
    /// The one in a URL with a password.
    pub fn from_url(url: &str) -> Option<Account> {
        let (scheme, rest) = url.split_once("://")?;
        let (user, password) = rest.split_once('@')?.0.split_once(':')?;
        let [scheme, user, password] = [scheme, user, password].map(str::to_owned);
        Some(Account { scheme, user, password })
    }

    fn is_mariadb(&self) -> bool {
        self.scheme == "mysql"
    }

    /// Its URL at this endpoint.
    pub fn url(&self, endpoint: SocketAddr) -> String {
        let database = if self.is_mariadb() { "" } else { "postgres" };
        format!(
            "{}://{}:{}@{endpoint}/{database}",
            self.scheme, self.user, self.password
        )
    }

    /// MariaDB's client has no keepalive options, so it gives up a statement after `timeout`.
    pub fn connect(&self, endpoint: SocketAddr, timeout: Duration) -> Result<Connection> {
        if !self.is_mariadb() {
            let url = format!("{}?connect_timeout=3&{KEEPALIVES}", self.url(endpoint));
            return Ok(Connection::Postgresql(Box::new(Session::open(&url)?)));
        }
        let (reader, writer) = std::io::pipe()?;
        let client = Command::new("mariadb")
            .args("--no-defaults -BNn --skip-reconnect --skip-ssl --skip-print-query-on-error".split(' '))
            .args(["--user", &self.user, "--host", &endpoint.ip().to_string()])
            .arg(format!("--port={}", endpoint.port()))
            .env("MYSQL_PWD", &self.password)
            // The client takes its character set from the locale.
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::piped())
            .stderr(writer.try_clone()?)
            .stdout(writer)
            .spawn()
            .context("start mariadb")?;
        let lines = Lines::of(reader);
        Ok(Connection::Mariadb {
            client,
            lines,
            timeout,
            lines_count: 0,
        })
    }
}

impl Connection {
    /// The rows of all statements, with `|` between their fields.
    pub fn sql(&mut self, statements: &str) -> Result<String> {
        match self {
            Connection::Postgresql(session) => session.sql(statements),
            Connection::Mariadb {
                client,
                lines,
                timeout,
                lines_count,
            } => {
                let input = client.stdin.as_mut().context("the client's input")?;
                let text = format!("{};\nSELECT '{DONE}';", statements.trim_end().trim_end_matches(';'));
                *lines_count += text.lines().count();
                // If the client has ended, its output has the better explanation.
                let sent = writeln!(input, "{text}");
                let mut rows = Vec::new();
                loop {
                    let line = lines.wait_for("an answer", *timeout, |_| true)?;
                    // With several writers, the marker can time out after the statements have committed.
                    ensure!(
                        !line.contains(&format!(") at line {lines_count}: ")),
                        "after the statements: {line}"
                    );
                    ensure!(!line.starts_with("ERROR "), "{line}");
                    if line == DONE {
                        return Ok(sent.map(|()| rows.join("\n"))?);
                    }
                    rows.push(line.replace('\t', "|"));
                }
            }
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Connection::Mariadb { client, .. } = self
            && let Err(error) = client.kill().and_then(|()| client.wait())
        {
            eprintln!("stop MariaDB's client: {error}");
        }
    }
}

impl Verdict {
    pub fn of(error: &anyhow::Error) -> Verdict {
        let reported: Option<&DbError> = error.downcast_ref().and_then(tokio_postgres::Error::as_db_error);
        match reported {
            Some(error) if *error.code() == SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN => Verdict::Unknown,
            Some(error) if error.parsed_severity() == Some(Severity::Error) => Verdict::Failed,
            Some(error) if *error.code() == SqlState::T_R_SERIALIZATION_FAILURE => Verdict::Failed,
            None if MARIADB_FAILURES.iter().any(|code| error.to_string().starts_with(code)) => Verdict::Failed,
            _ => Verdict::Disconnected,
        }
    }
}
