//! A superuser's SQL session that depends on no role, database, default setting or line of `pg_hba.conf`.
//!
//! It logs in as the log shipper does (`pg-extension/src/session/shipper_login.rs`). It is a replication connection with a database, so it
//! needs none of the `max_connections`. Client libraries cannot send the protocol option for that login.

use std::io::{self, BufReader, Read, Write};
use std::os::unix::net::UnixStream;

use pg_settings::version::session_settings;
use replication_protocol::request;

use crate::config::InstanceConfig;
use crate::replication::{LET_IN, USER_BYTES};

/// These take precedence over the defaults of roles and databases.
const SETTINGS: [(&str, &str); 17] = [
    ("application_name", "borealis maintenance"),
    ("role", "none"),
    ("search_path", "pg_catalog"),
    ("session_preload_libraries", ""),
    ("local_preload_libraries", ""),
    ("client_encoding", "SQL_ASCII"),
    ("default_transaction_read_only", "off"),
    ("default_transaction_isolation", "read committed"),
    ("synchronous_commit", "on"),
    ("exit_on_error", "off"),
    ("statement_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("lock_timeout", "10s"),
    ("log_statement", "none"),
    ("log_min_duration_statement", "-1"),
    ("log_min_duration_sample", "-1"),
    ("log_min_error_statement", "panic"),
];
const TERMINATE: &[u8] = b"X\0\0\0\x04";

pub(crate) struct Session {
    stream: BufReader<UnixStream>,
    /// The rows that the library has sent during the login.
    login_rows: Vec<Vec<u8>>,
}

impl Session {
    /// Connects to any database: the library replaces the name.
    pub(crate) fn open(config: &InstanceConfig) -> io::Result<Session> {
        Session::open_in(config, &"_".repeat(USER_BYTES))
    }

    /// Connects to this database, unless its name has the maximum length.
    pub(super) fn open_in(config: &InstanceConfig, database: &str) -> io::Result<Session> {
        Session::log_in(
            config,
            "borealis_maintenance",
            &[("replication", "database"), ("database", database)],
        )
    }

    pub(super) fn log_in(config: &InstanceConfig, user: &str, parameters: &[(&str, &str)]) -> io::Result<Session> {
        let mut stream = UnixStream::connect(config.postgresql_socket(config.port))
            .map_err(|error| io::Error::new(error.kind(), format!("connect to PostgreSQL: {error}")))?;
        server_user::verify_peer(&stream)?;
        let parameters = [&[LET_IN], parameters, &SETTINGS, session_settings(config.major)].concat();
        stream.write_all(&request::startup(&format!("{user:_<USER_BYTES$}"), &parameters))?;
        let mut session = Session {
            stream: BufReader::new(stream),
            login_rows: Vec::new(),
        };
        session.login_rows = session.read_until_ready()?;
        Ok(session)
    }

    /// The library's answer to a login that asks a question.
    pub(super) fn login_report(&self) -> io::Result<Vec<String>> {
        let lines: Option<_> = self
            .login_rows
            .iter()
            .map(|row| columns(row).map(|[line]| line))
            .collect();
        lines.ok_or_else(|| io::Error::other("PostgreSQL sent an unexpected row"))
    }

    pub(super) fn execute(&mut self, statements: &str) -> io::Result<()> {
        self.stream.get_mut().write_all(&request::query(statements))?;
        self.read_until_ready().map(drop)
    }

    /// The rows of a query with `N` columns, none of which is null.
    pub(crate) fn query<const N: usize>(&mut self, query: &str) -> io::Result<Vec<[String; N]>> {
        self.stream.get_mut().write_all(&request::query(query))?;
        let rows: Option<_> = self.read_until_ready()?.iter().map(|row| columns(row)).collect();
        rows.ok_or_else(|| io::Error::other("PostgreSQL sent an unexpected row"))
    }

    /// The only field of a query's only row.
    pub(super) fn value(&mut self, query: &str) -> io::Result<String> {
        let [value] = self
            .query(query)?
            .pop()
            .ok_or_else(|| io::Error::other("PostgreSQL sent no row"))?;
        Ok(value)
    }

    /// Returns the bodies of the `DataRow` messages.
    fn read_until_ready(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let (mut rows, mut failure) = (Vec::new(), None);
        loop {
            match self.read_message() {
                Ok((b'D', row)) => rows.push(row),
                Ok((b'E', fields)) => {
                    let message = fields
                        .split(|byte| *byte == 0)
                        .find_map(|field| field.strip_prefix(b"M"));
                    failure = Some(io::Error::other(String::from_utf8_lossy(message.unwrap_or(&fields))));
                }
                Ok((b'R', method)) if method != [0; 4] => {
                    return Err(io::Error::other("PostgreSQL asks for a password"));
                }
                Ok((b'Z', _)) => return failure.map_or(Ok(rows), Err),
                Ok(_) => {}
                Err(error) => {
                    return Err(failure
                        .unwrap_or_else(|| io::Error::other(format!("the connection to PostgreSQL ended: {error}"))));
                }
            }
        }
    }

    fn read_message(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut header = [0; 5];
        self.stream.read_exact(&mut header)?;
        let [kind, length @ ..] = header;
        let mut body = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(length.len())];
        self.stream.read_exact(&mut body)?;
        Ok((kind, body))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // This fails only if the server has closed the connection already.
        let _ = self.stream.get_mut().write_all(TERMINATE);
    }
}

fn columns<const N: usize>(row: &[u8]) -> Option<[String; N]> {
    let (mut rest, mut columns) = (row.get(2..)?, Vec::new());
    while let Some((length, after)) = rest.split_first_chunk() {
        let value;
        (value, rest) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        columns.push(String::from_utf8_lossy(value).into_owned());
    }
    columns.try_into().ok()
}
