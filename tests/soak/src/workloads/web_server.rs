//! The process of a web application in Python.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

use crate::database::Database;
use crate::journal::Journal;
use crate::site::Site;

/// It is killed when it is dropped.
pub struct WebServer(Child);

/// Debian's Python, which has the drivers, with the URLs of a database in its environment.
pub fn python(writer: &Database, reader: &Database) -> Command {
    let mut python = Command::new("/usr/bin/python3");
    python
        .arg("-B")
        .envs([("WRITER_URL", &writer.url), ("READER_URL", &reader.url)]);
    python
}

impl WebServer {
    /// Starts it with its output in the file `log`, and waits until it listens.
    pub fn start(
        command: &mut Command,
        address: SocketAddr,
        log: &str,
        site: &Site,
        journal: &Journal,
    ) -> Result<WebServer> {
        let file = journal.create_file(log)?;
        let process = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn();
        let server = WebServer(process.context("start Python")?);
        site.network.wait_for(&format!("a web server; see {log}"), || {
            Ok(TcpStream::connect(address).map(|_| true)?)
        })?;
        Ok(server)
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("stop a web server: {error}");
        }
    }
}
