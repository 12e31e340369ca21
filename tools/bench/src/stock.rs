//! Stock PostgreSQL and its standbys, each a process of its own on this machine.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::{Ports, new_directory, postgresql_bin};
use rustix::process::{Pid, Signal, kill_process};

/// So many ports are kept for standbys.
const STANDBYS_MAX: usize = 6;
/// Ends a PostgreSQL server at once, which gives its shared memory back.
const IMMEDIATE_SHUTDOWN: Signal = Signal::QUIT;
/// Ends it with a checkpoint, whoever is connected.
const FAST_SHUTDOWN: Signal = Signal::INT;
/// Data directory of the primary.
const PRIMARY: &str = "primary";
const START_LIMIT: Duration = Duration::from_secs(60);

/// A stock PostgreSQL with its standbys.
pub struct Stock {
    directory: PathBuf,
    ports: Ports,
    primary: Child,
    standbys: Vec<Child>,
}

/// A command that runs as `postgres` when we are root, because PostgreSQL refuses to run as root.
pub fn as_postgres(program: &Path) -> Command {
    let is_root = std::fs::metadata("/proc/self").is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0);
    if !is_root {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command
        .args([
            "--reuid=postgres",
            "--regid=postgres",
            "--clear-groups",
            "--pdeathsig=TERM",
            "--",
        ])
        .arg(program);
    // The directory of whoever called may be closed to `postgres`.
    command.current_dir("/");
    command
}

fn run(command: &mut Command) -> Result<()> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("start {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn postgresql(program: &str) -> PathBuf {
    Path::new(postgresql_bin()).join(program)
}

impl Stock {
    /// Makes a cluster with PostgreSQL's own defaults, and starts it.
    pub fn start(name: &str) -> Result<Stock> {
        let directory = new_directory(name);
        if let Some(owner) = postgres_user()? {
            std::os::unix::fs::chown(&directory, Some(owner.0), Some(owner.1))?;
        }
        let data = directory.join(PRIMARY);
        run(as_postgres(&postgresql("initdb"))
            .args(["-U", "postgres", "-E", "UTF8", "--locale=C.UTF-8", "-A", "trust", "-D"])
            .arg(&data))?;
        let ports = Ports::take();
        let stock = Stock {
            primary: spawn_server(&directory, &data, ports.endpoint())?,
            directory,
            ports,
            standbys: Vec::new(),
        };
        stock.wait_until_ready(stock.port()).map(|()| stock)
    }

    /// Ends the primary as an operator does, with a checkpoint.
    pub fn stop(&mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.primary), FAST_SHUTDOWN).context("stop PostgreSQL")?;
        self.primary.wait().context("wait for PostgreSQL to end")?;
        Ok(())
    }

    /// Starts the primary that was stopped.
    pub fn start_again(&mut self) -> Result<()> {
        self.primary = spawn_server(&self.directory, &self.directory.join(PRIMARY), self.port())?;
        self.wait_until_ready(self.port())
    }

    /// Copies the primary, and starts a streaming standby on the copy. Its port.
    pub fn start_standby(&mut self, name: &str) -> Result<u16> {
        let data = self.directory.join(name);
        let connection = format!(
            "host=127.0.0.1 port={} user=postgres application_name={name}",
            self.port()
        );
        run(as_postgres(&postgresql("pg_basebackup"))
            .args([
                "-R",
                "-C",
                "-S",
                &format!("slot_{name}"),
                "-c",
                "fast",
                "-d",
                &connection,
                "-D",
            ])
            .arg(&data))?;
        let port = self.ports.further(self.standbys.len());
        let child = spawn_server(&self.directory, &data, port)?;
        self.standbys.push(child);
        self.wait_until_ready(port).map(|()| port)
    }

    fn wait_until_ready(&self, port: u16) -> Result<()> {
        let started = Instant::now();
        loop {
            let ready = Command::new(postgresql("pg_isready"))
                .args(["-q", "-h", "127.0.0.1", "-p", &port.to_string()])
                .status()?;
            if ready.success() {
                return Ok(());
            }
            if START_LIMIT < started.elapsed() {
                bail!(
                    "PostgreSQL on port {port} did not start; its log is in {}",
                    self.directory.display()
                );
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// The port of the primary.
    pub fn port(&self) -> u16 {
        self.ports.endpoint()
    }

    /// One that no standby takes.
    pub fn spare_port(&self) -> u16 {
        self.ports.further(STANDBYS_MAX)
    }

    /// Where everything of this system lives; names its processes, too.
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        // The children run under `setpriv`, which becomes them.
        for child in self.standbys.iter_mut().chain([&mut self.primary]) {
            if let Err(error) = kill_process(Pid::from_child(child), IMMEDIATE_SHUTDOWN) {
                eprintln!("stop process {}: {error}", child.id());
            } else if let Err(error) = child.wait() {
                eprintln!("wait for process {}: {error}", child.id());
            }
        }
        // What cannot be removed from a temporary directory is a nuisance, not a failed run.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn spawn_server(directory: &Path, data: &Path, port: u16) -> Result<Child> {
    let name = data
        .file_name()
        .and_then(|name| name.to_str())
        .context("a data directory has a name")?;
    let log = std::fs::File::create(directory.join(format!("{name}.log")))?;
    let mut command = as_postgres(&postgresql("postgres"));
    command
        .arg("-D")
        .arg(data)
        .args(["-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="]);
    command.args(["-c", &format!("port={port}")]);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .context("start postgres")
}

/// User and group id of `postgres`, if we are root and have to become it.
fn postgres_user() -> Result<Option<(u32, u32)>> {
    use std::os::unix::fs::MetadataExt;
    if std::fs::metadata("/proc/self")?.uid() != 0 {
        return Ok(None);
    }
    let users = std::fs::read_to_string("/etc/passwd")?;
    let line = users
        .lines()
        .find(|line| line.starts_with("postgres:"))
        .context("there is no user postgres")?;
    let mut fields = line.split(':').skip(2).map(str::parse::<u32>);
    match (fields.next(), fields.next()) {
        (Some(Ok(user)), Some(Ok(group))) => Ok(Some((user, group))),
        _ => bail!("the line of user postgres in /etc/passwd is malformed"),
    }
}
