//! One of the systems under measurement, ours or a peer.

use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Session, postgresql_bin};
use rustix::fs::{Advice, fadvise};

use crate::output::output_of;
use crate::stock::Stock;

/// Time for all tables to be let go of by who uses them, such as autovacuum.
const EVICTION_LIMIT: Duration = Duration::from_secs(60);

/// The servers of a system.
pub enum Kind {
    /// Borealis, through its cluster endpoint.
    Ours(Cluster),
    Stock(Stock),
}

/// A system with databases that `pgbench` can reach.
pub struct System {
    name: &'static str,
    kind: Kind,
}

/// Where clients connect to.
struct Address {
    port: u16,
    password: String,
}

impl System {
    /// Borealis, as `borealis up --readers 0` makes it, through its cluster endpoint.
    pub fn ours() -> Result<System> {
        let (name, kind) = ("Borealis", Kind::Ours(Cluster::up_without_reader("bench", &[])?));
        Ok(System { name, kind })
    }

    /// Stock PostgreSQL on the local disk.
    pub fn local() -> Result<System> {
        let (name, kind) = ("stock", Kind::Stock(Stock::start("stock")?));
        Ok(System { name, kind })
    }

    /// Borealis, if this is it.
    pub fn cluster(&self) -> Option<&Cluster> {
        match &self.kind {
            Kind::Ours(cluster) => Some(cluster),
            Kind::Stock(_) => None,
        }
    }

    /// What the report calls it.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Its processes name this directory on their command lines.
    pub fn directory(&self) -> &Path {
        match &self.kind {
            Kind::Ours(cluster) => cluster.directory(),
            Kind::Stock(stock) => stock.directory(),
        }
    }

    fn address(&self) -> Address {
        let (port, password) = match &self.kind {
            Kind::Ours(cluster) => (cluster.port(), cluster.password()),
            Kind::Stock(stock) => (stock.port(), ""),
        };
        let password = password.to_owned();
        Address { port, password }
    }

    /// A program of PostgreSQL that connects to a database of this system. Its output.
    pub fn client(&self, database: &str, program: &str, arguments: &[&str]) -> Result<String> {
        self.run(self.client_command(database, program).args(arguments))
    }

    /// The same program, not started yet.
    pub fn client_command(&self, database: &str, program: &str) -> Command {
        let Address { port, password } = self.address();
        let mut command = Command::new(Path::new(postgresql_bin()).join(program));
        command
            .env("PGHOST", "127.0.0.1")
            .env("PGPORT", port.to_string())
            .env("PGUSER", "postgres")
            .env("PGPASSWORD", password)
            // Only Borealis offers TLS by default.
            .env("PGSSLMODE", "disable")
            .env("PGDATABASE", database);
        command
    }

    /// A connection that stays open.
    pub fn session(&self, database: &str) -> Result<Session> {
        let Address { port, password } = self.address();
        Session::open(&format!(
            "host=127.0.0.1 port={port} user=postgres password='{password}' dbname={database}"
        ))
    }

    fn run(&self, command: &mut Command) -> Result<String> {
        output_of(command).context(self.name)
    }

    /// `pgbench`, which must not report a failed transaction. Its output.
    pub fn pgbench(&self, database: &str, arguments: &[&str]) -> Result<String> {
        let text = self.client(database, "pgbench", arguments)?;
        let failed = text
            .lines()
            .find(|line| line.starts_with("number of failed transactions"));
        ensure!(
            failed.is_none_or(|line| line.contains(": 0 ")),
            "{}: failed transactions:\n{text}",
            self.name
        );
        Ok(text)
    }

    /// One value from SQL.
    pub fn sql(&self, database: &str, statement: &str) -> Result<String> {
        let text = self.client(database, "psql", &["-X", "-q", "-A", "-t", "-c", statement])?;
        Ok(text.trim().to_owned())
    }

    /// Empties all caches that keep pages of a database, and those of the files below.
    pub fn forget(&mut self, database: &str) -> Result<()> {
        match &mut self.kind {
            Kind::Stock(stock) => {
                stock.stop()?;
                release(stock.directory())?;
                stock.start_again()
            }
            Kind::Ours(_) => {
                self.evict(database)?;
                release(self.directory())
            }
        }
    }

    /// Removes the tables and indexes of a database from the shared buffers and the page cache of Borealis.
    pub fn evict(&self, database: &str) -> Result<()> {
        let started = Instant::now();
        // A relation that somebody uses just then is left alone.
        while self.sql(database, EVICT)? != "t" {
            ensure!(
                started.elapsed() < EVICTION_LIMIT,
                "{}: a table stays in use",
                self.name
            );
        }
        Ok(())
    }
}

/// Whether everything was let go of.
const EVICT: &str = "SELECT borealis_evict_all() = count(*) FROM pg_class
    WHERE relpersistence = 'p' AND relkind IN ('r', 'i', 't', 'm', 'S') AND oid >= 16384";

/// Takes the files below a folder out of the page cache.
fn release(folder: &Path) -> Result<()> {
    each_file(folder, &mut |path| {
        let file = std::fs::File::open(path)?;
        // Only what is on disk can be let go of.
        file.sync_data()?;
        Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
    })
}

/// Does something with each plain file below a folder. Files and folders come and go meanwhile.
fn each_file(folder: &Path, act: &mut dyn FnMut(&Path) -> std::io::Result<()>) -> Result<()> {
    let act_on = |entry: std::io::Result<std::fs::DirEntry>, act: &mut dyn FnMut(&Path) -> std::io::Result<()>| {
        let path = entry?.path();
        let kind = std::fs::symlink_metadata(&path)?.file_type();
        if kind.is_file() {
            act(&path)?;
        }
        Ok::<_, std::io::Error>(kind.is_dir().then_some(path))
    };
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| format!("list {}", folder.display()))?,
    };
    for entry in entries {
        match act_on(entry, act) {
            Ok(None) => {}
            Ok(Some(below)) => each_file(&below, act)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("a file in {}", folder.display())),
        }
    }
    Ok(())
}
