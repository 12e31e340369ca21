//! SQL with all privileges and without an account, which the library runs inside MariaDB.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use mariadb_messages::maintenance::{FAILURE, SEPARATOR, SOCKET, SUCCESS};

/// Overrides the server's defaults, and keeps the statements out of all logs. With readers, the library sends their
/// row changes to the binlog all the same.
const SETTINGS: &str = "SET sql_log_off = 1, sql_log_bin = 0, binlog_annotate_row_events = 0, \
                        slow_query_log = 0, sql_mode = 'STRICT_ALL_TABLES', autocommit = 1, \
                        tx_read_only = 0, sql_safe_updates = 0, sql_big_selects = 1, sql_select_limit = 100000, \
                        max_statement_time = 0, lock_wait_timeout = 10, NAMES utf8mb4";

/// Galera is on already. Only the global form also registers a local session with it.
const REPLICATE: &str = "SET GLOBAL wsrep_on = ON";

/// The way to an instance's MariaDB.
#[derive(Clone)]
pub struct Session {
    socket: PathBuf,
    /// If this file exists, the server has other writers, and they get the statements, too.
    galera_socket: Option<PathBuf>,
}

impl Session {
    /// For the instance with this folder.
    pub fn of(folder: &Path) -> Session {
        Session {
            socket: folder.join(SOCKET),
            galera_socket: None,
        }
    }

    /// The same for changes of accounts, which all writers of a cluster need.
    pub fn replicated(folder: &Path) -> Session {
        Session {
            galera_socket: Some(folder.join(mariadb_messages::galera::SOCKET)),
            ..Session::of(folder)
        }
    }

    /// Whether a condition is true.
    pub(super) fn holds(&self, condition: &str) -> io::Result<bool> {
        Ok(self.run(&[&format!("SELECT {condition}")])? == ["1"])
    }

    /// Runs statements up to the first error. Returns their rows, with tabs between the fields.
    pub(crate) fn run(&self, statements: &[&str]) -> io::Result<Vec<String>> {
        let mut stream = UnixStream::connect(&self.socket)
            .map_err(|error| io::Error::new(io::ErrorKind::NotConnected, format!("connect to MariaDB: {error}")))?;
        server_user::verify_peer(&stream)?;
        let is_replicated = self
            .galera_socket
            .as_ref()
            .map_or(Ok(false), |socket| socket.try_exists())?;
        let statements = [is_replicated.then_some(REPLICATE).as_slice(), statements].concat();
        stream.write_all(request(&statements).as_bytes())?;
        stream.shutdown(Shutdown::Write)?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply)?;
        match reply.pop() {
            Some(SUCCESS) => Ok(reply.lines().map(str::to_owned).collect()),
            Some(FAILURE) => Err(io::Error::new(io::ErrorKind::InvalidInput, reply)),
            _ => Err(io::Error::new(
                io::ErrorKind::ConnectionReset,
                "MariaDB ended before it answered",
            )),
        }
    }
}

pub(super) fn request(statements: &[&str]) -> String {
    [&[SETTINGS], statements].concat().join(&SEPARATOR.to_string())
}

/// A string literal for any text.
pub(super) fn literal(text: &str) -> String {
    let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("_utf8mb4 x'{digits}'")
}
