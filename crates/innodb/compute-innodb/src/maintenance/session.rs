//! SQL with all privileges and without an account, which the library runs inside the server.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use innodb_messages::maintenance::{FAILURE, SEPARATOR, SOCKET, SUCCESS};

/// A session on an instance's server.
#[derive(Clone)]
pub struct Session {
    socket: PathBuf,
    /// If this file exists, each request begins with this statement.
    prelude: Option<(PathBuf, &'static str)>,
}

impl Session {
    /// For the instance with this folder.
    pub fn of(folder: &Path) -> Session {
        Session {
            socket: folder.join(SOCKET),
            prelude: None,
        }
    }

    /// The same session with a first statement, which runs whenever a file exists.
    pub fn with_prelude(self, file: PathBuf, statement: &'static str) -> Session {
        Session {
            prelude: Some((file, statement)),
            ..self
        }
    }

    /// Whether a condition is true.
    pub fn holds(&self, condition: &str) -> io::Result<bool> {
        Ok(self.run(&[&format!("SELECT {condition}")])? == ["1"])
    }

    /// Runs statements that have no result.
    pub fn run_all(&self, statements: &[String]) -> io::Result<()> {
        self.run(&Vec::from_iter(statements.iter().map(String::as_str)))
            .map(drop)
    }

    /// Creates a database unless it exists.
    pub fn create_database(&self, name: &str) -> io::Result<()> {
        self.run_all(&[format!("CREATE DATABASE IF NOT EXISTS `{}`", name.replace('`', "``"))])
    }

    /// Runs statements up to the first error. Returns their rows, with tabs between the fields.
    pub fn run(&self, statements: &[&str]) -> io::Result<Vec<String>> {
        let mut stream = UnixStream::connect(&self.socket)
            .map_err(|error| io::Error::new(io::ErrorKind::NotConnected, format!("connect to the server: {error}")))?;
        server_user::verify_peer(&stream)?;
        let prelude = match &self.prelude {
            Some((file, statement)) if file.try_exists()? => Some(*statement),
            _ => None,
        };
        let statements = [prelude.as_slice(), statements].concat();
        stream.write_all(request(&statements).as_bytes())?;
        stream.shutdown(Shutdown::Write)?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply)?;
        match reply.pop() {
            Some(SUCCESS) => Ok(reply.lines().map(str::to_owned).collect()),
            Some(FAILURE) => Err(io::Error::new(io::ErrorKind::InvalidInput, reply)),
            _ => Err(io::Error::new(
                io::ErrorKind::ConnectionReset,
                "the server ended before it answered",
            )),
        }
    }
}

/// Statements in the form in which the library takes them.
pub fn request(statements: &[&str]) -> String {
    statements.join(&SEPARATOR.to_string())
}

/// A string literal for any text.
pub fn literal(text: &str) -> String {
    let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("_utf8mb4 x'{digits}'")
}
