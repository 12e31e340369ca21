//! A stock server on a local directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Ports, SOON, new_directory};

use crate::session::Address;

/// It goes with its files when it is dropped.
pub struct Stock {
    folder: PathBuf,
    ports: Ports,
    arguments: Vec<String>,
    server: Option<Child>,
}

/// Runs a program that has to succeed.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let [said, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{command:?}: {said}{errors}");
    Ok(said.into_owned())
}

impl Stock {
    /// A new one with these settings (`name=value`), which `root` enters without a password.
    pub fn up(name: &str, settings: &[&str]) -> Result<Stock> {
        let mut stock = Stock::install(name, settings)?;
        stock.start().map(|()| stock)
    }

    /// The same, not started yet.
    fn install(name: &str, settings: &[&str]) -> Result<Stock> {
        let folder = new_directory(name);
        let mut arguments = vec![
            "--no-defaults".to_owned(),
            format!("--datadir={}/data", folder.display()),
            // A server that starts removes the temporary tables of all others in that folder.
            format!("--tmpdir={}", folder.display()),
        ];
        arguments.extend(rustix::process::geteuid().is_root().then(|| "--user=root".to_owned()));
        let account = ["--skip-test-db", "--auth-root-authentication-method=normal"];
        run(Command::new("mariadb-install-db").args(&arguments).args(account))?;
        arguments.extend(settings.iter().map(|setting| format!("--{setting}")));
        Ok(Stock {
            folder,
            ports: Ports::take(),
            arguments,
            server: None,
        })
    }

    /// Where it has its data directory, its socket and its log.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Where it listens.
    pub fn address(&self) -> Address {
        Address {
            port: self.ports.endpoint(),
            user: "root".to_owned(),
            password: String::new(),
        }
    }

    /// Returns when it answers.
    pub fn start(&mut self) -> Result<()> {
        let log = self.folder.join("log");
        let server = Command::new("/usr/sbin/mariadbd")
            .args(&self.arguments)
            .args(["--bind-address=127.0.0.1", &format!("--port={}", self.ports.endpoint())])
            .arg(format!("--socket={}/socket", self.folder.display()))
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .spawn();
        let (address, began) = (self.address(), Instant::now());
        let server = self.server.insert(server.context("start mariadbd")?);
        while address.sql("SELECT 1").is_err() {
            let is_starting = server.try_wait()?.is_none() && began.elapsed() < SOON;
            ensure!(is_starting, "it does not start: {}", std::fs::read_to_string(&log)?);
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// `kill -9`.
    pub fn kill(&mut self) -> Result<()> {
        let ended = self
            .server
            .take()
            .map(|mut server| server.kill().and_then(|()| server.wait()));
        Ok(ended.transpose().map(drop)?)
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        // What stays in a temporary directory is a nuisance, not a failed test.
        drop(self.kill());
        drop(std::fs::remove_dir_all(&self.folder));
    }
}
