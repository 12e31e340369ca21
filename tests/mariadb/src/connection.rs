//! A driver's connection, which outlives its errors and reports their numbers.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use mysql::prelude::Queryable;
use mysql::{Compression, Conn, Error, OptsBuilder, Row, Value};

use crate::session::Address;

/// See the module.
pub struct Connection(Conn);

impl Connection {
    /// Logs in.
    pub fn open(address: &Address) -> Result<Connection> {
        Connection::log_in(over_tcp(address), address)
    }

    /// Logs in with the compressed protocol.
    pub fn open_compressed(address: &Address) -> Result<Connection> {
        Connection::log_in(over_tcp(address).compress(Some(Compression::default())), address)
    }

    /// Logs in with the same account at a server's Unix socket.
    pub fn open_socket(socket: &Path, address: &Address) -> Result<Connection> {
        Connection::log_in(OptsBuilder::new().socket(socket.to_str()), address)
    }

    fn log_in(options: OptsBuilder, address: &Address) -> Result<Connection> {
        let options = options
            .user(Some(&address.user))
            .pass(Some(&address.password))
            .read_timeout(Some(2 * harness::SOON));
        Ok(Connection(Conn::new(options)?))
    }

    /// The rows of one statement with tabs between their fields, or the number of the server's error.
    pub fn attempt(&mut self, statement: &str) -> Result<Result<Vec<String>, u16>> {
        let text = |value: Value| match value {
            Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => "NULL".to_owned(),
        };
        match self.0.query_map(statement, |row: Row| {
            Vec::from_iter(row.unwrap().into_iter().map(text)).join("\t")
        }) {
            Ok(rows) => Ok(Ok(rows)),
            Err(Error::MySqlError(error)) => Ok(Err(error.code)),
            Err(error) => Err(error).with_context(|| statement.to_owned()),
        }
    }

    /// The rows of one statement that must succeed.
    pub fn rows(&mut self, statement: &str) -> Result<Vec<String>> {
        self.attempt(statement)?
            .map_err(|number| anyhow!("{statement}: error {number}"))
    }
}

fn over_tcp(address: &Address) -> OptsBuilder {
    let options = OptsBuilder::new().ip_or_hostname(Some("127.0.0.1"));
    options.tcp_port(address.port).prefer_socket(false)
}
