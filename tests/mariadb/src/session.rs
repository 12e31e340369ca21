//! MariaDB's own client, as a person runs it.

use std::io::{BufRead, BufReader, PipeReader, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

/// The client prints it behind the answer to each text.
const DONE: &str = "-- done --";

/// A server on this host, and an account of it.
#[derive(Clone, Debug)]
pub struct Address {
    /// On the loopback address.
    pub port: u16,
    /// Such as `admin`.
    pub user: String,
    /// It may be empty.
    pub password: String,
}

impl Address {
    /// That in a cluster's URL.
    pub fn of(url: &str) -> Result<Address> {
        let read = || {
            let (account, port) = url
                .strip_prefix("mysql://")?
                .strip_suffix('/')?
                .split_once("@127.0.0.1:")?;
            let (user, password) = account.split_once(':')?;
            Some(Address {
                port: port.parse().ok()?,
                user: user.to_owned(),
                password: password.to_owned(),
            })
        };
        read().with_context(|| format!("{url} is no URL of MariaDB"))
    }

    /// Runs statements in a session of their own.
    pub fn sql(&self, statements: &str) -> Result<String> {
        Session::open(self)?.sql(statements)
    }
}

/// One connection. It ends with its first error.
pub struct Session {
    client: Child,
    said: BufReader<PipeReader>,
}

impl Session {
    /// Returns before the client is let in.
    pub fn open(address: &Address) -> Result<Session> {
        let (said, saying) = std::io::pipe()?;
        let client = Command::new("mariadb")
            .args([
                "--no-defaults",
                "-BNn",
                "--skip-reconnect",
                "--skip-ssl",
                "--host=127.0.0.1",
            ])
            .args(["--max-allowed-packet=1G", "--skip-print-query-on-error"])
            .args([format!("--port={}", address.port), format!("--user={}", address.user)])
            .env("MYSQL_PWD", &address.password)
            // The client takes its character set from the locale.
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::piped())
            .stderr(saying.try_clone()?)
            .stdout(saying)
            .spawn();
        Ok(Session {
            client: client.context("start mariadb")?,
            said: BufReader::new(said),
        })
    }

    /// The rows of all statements, with tabs between their fields.
    pub fn sql(&mut self, statements: &str) -> Result<String> {
        self.send(statements)?;
        self.answer()
    }

    /// Sends statements without waiting for them.
    pub fn send(&mut self, statements: &str) -> Result<()> {
        let (input, statements) = (self.client.stdin.as_mut(), statements.trim_end().trim_end_matches(';'));
        // A client that has ended says why in its answer.
        drop(writeln!(
            input.context("the client's input")?,
            "{statements};\nSELECT '{DONE}';"
        ));
        Ok(())
    }

    /// Ctrl-C.
    pub fn interrupt(&self) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.client), Signal::INT)?)
    }

    /// Waits for what was sent.
    pub fn answer(&mut self) -> Result<String> {
        let mut lines = Vec::new();
        for line in (&mut self.said).lines() {
            match line? {
                line if line == DONE => return Ok(lines.join("\n")),
                line => lines.push(line),
            }
        }
        bail!("{}", lines.join("\n"))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // It may have ended by itself.
        drop(self.client.kill());
        drop(self.client.wait());
    }
}
