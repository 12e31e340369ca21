//! One of the systems under measurement, ours or a peer.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, Session, postgresql_bin};
use rustix::fs::{Advice, fadvise};
use serde_json::Value;

use crate::memory::Host;
use crate::stock::{Copies, Stock};

/// What the report calls Borealis with its own defaults,
pub const OURS: &str = "ours";
/// and with stock's `shared_buffers`.
pub const OURS_128: &str = "ours-128";
/// What the report calls (a).
pub const LOCAL: &str = "local";
/// What the report calls (b).
pub const RECEIVERS: &str = "receivers";
/// What the report calls (c).
pub const STANDBYS: &str = "standbys";

/// PostgreSQL's own default; the page cache keeps that of Borealis.
const STOCK_BUFFERS: [&str; 2] = ["shared_buffers=128MB", "borealis.cache_size="];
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
    /// Dropped last, when its processes have ended.
    hosts: Vec<Host>,
}

/// Where clients connect to.
struct Address {
    port: u16,
    password: String,
}

impl System {
    /// Borealis, as `borealis up --readers 0` makes it, through its cluster endpoint.
    pub fn ours() -> Result<System> {
        System::borealis(OURS, &[])
    }

    /// The same with stock's `shared_buffers`.
    pub fn ours_128() -> Result<System> {
        System::borealis(OURS_128, &STOCK_BUFFERS)
    }

    /// Stock PostgreSQL on the local disk.
    pub fn local() -> Result<System> {
        System::stock(LOCAL, Copies::None)
    }

    /// Stock PostgreSQL with six synchronous log receivers.
    pub fn receivers() -> Result<System> {
        System::stock(RECEIVERS, Copies::Receivers)
    }

    /// Stock PostgreSQL with six synchronous hot standbys.
    pub fn standbys() -> Result<System> {
        System::stock(STANDBYS, Copies::Standbys)
    }

    fn borealis(name: &'static str, settings: &[&str]) -> Result<System> {
        Ok(System::new(
            name,
            Kind::Ours(Cluster::up_without_reader("bench", settings)?),
        ))
    }

    fn stock(name: &'static str, copies: Copies) -> Result<System> {
        Ok(System::new(name, Kind::Stock(Stock::start(name, copies)?)))
    }

    /// Takes over servers that are running.
    pub fn new(name: &'static str, kind: Kind) -> System {
        System {
            name,
            kind,
            hosts: Vec::new(),
        }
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

    /// Room that all its files take.
    pub fn disk_bytes(&self) -> Result<u64> {
        allocated(self.directory())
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

    /// sysbench on a database of this system. Its output.
    pub fn sysbench(&self, database: &str, arguments: &[&str]) -> Result<String> {
        self.run(self.sysbench_command(database).args(arguments))
    }

    /// sysbench, not started yet.
    pub fn sysbench_command(&self, database: &str) -> Command {
        let Address { port, password } = self.address();
        let mut command = Command::new("sysbench");
        command.args(["--db-driver=pgsql", "--pgsql-host=127.0.0.1", "--pgsql-user=postgres"]);
        command.arg(format!("--pgsql-port={port}"));
        command.arg(format!("--pgsql-password={password}"));
        command.arg(format!("--pgsql-db={database}"));
        command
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

    /// Lets go of what nobody needs any more.
    pub fn tidy(&self) -> Result<()> {
        match &self.kind {
            Kind::Stock(stock) => stock.remove_received(),
            Kind::Ours(_) => Ok(()),
        }
    }

    /// Begins anew on hosts that have so much memory each: one for PostgreSQL, and one for each storage node.
    pub fn limit_memory(&mut self, parent: &Path, bytes: u64) -> Result<()> {
        let name = self.name;
        let host = Host::make(parent, name, bytes)?;
        match &mut self.kind {
            Kind::Stock(stock) => {
                stock.stop()?;
                host.inside(|| stock.start_again())?;
            }
            Kind::Ours(cluster) => {
                cluster.borealis(&["down"])?;
                host.inside(|| cluster.start())?;
                let status = cluster.wait_until_available()?;
                let nodes: &[Value] = status["storage"].as_array().map_or(&[], Vec::as_slice);
                for (number, node) in nodes.iter().enumerate() {
                    let own = Host::make(parent, &format!("{name}-{number}"), bytes)?;
                    let process = node["pid"].as_u64().context("a storage node has a process")?;
                    own.take(u32::try_from(process)?)?;
                    self.hosts.push(own);
                }
            }
        }
        self.hosts.push(host);
        Ok(())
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

    /// Every setting that is not PostgreSQL's default, apart from addresses and paths.
    pub fn settings(&self) -> Result<String> {
        self.sql(
            "postgres",
            "SELECT string_agg(name || '=' || setting || coalesce(' ' || unit, ''), ', ' ORDER BY name) FROM pg_settings
             WHERE source NOT IN ('default', 'override', 'client') AND setting IS DISTINCT FROM boot_val
               AND name !~ '(director|_file|^port|address|^lc_|locale|TimeZone|timezone|name$|socket|library_path|_pid|_lsn|cache_disk|cache_memory)'",
        )
    }

    /// Blocks of a database that were not found in the buffer cache so far.
    pub fn blocks_read(&self, database: &str) -> Result<f64> {
        let blocks = "SELECT blks_read FROM pg_stat_database WHERE datname = current_database()";
        self.sql(database, blocks)?.parse().context("a count is a number")
    }

    /// Bytes sent away so far: to storage nodes for ours (framing and all six copies included), six times what was
    /// written for the receivers; others are not counted.
    pub fn log_bytes(&self) -> Result<Option<u64>> {
        let bytes = match &self.kind {
            Kind::Ours(cluster) => Some(cluster.log_bytes_shipped()?),
            Kind::Stock(_) if self.name == RECEIVERS => {
                let written = "SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::bigint * 6";
                self.sql("postgres", written)?.parse().ok()
            }
            Kind::Stock(_) => return Ok(None),
        };
        bytes
            .map(Some)
            .with_context(|| format!("{}: no count of bytes sent", self.name))
    }
}

/// The output of a client that must succeed.
pub fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("start {program}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        bail!("{program} failed:\n{text}{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(text)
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

/// Room that the files below a folder take.
fn allocated(folder: &Path) -> Result<u64> {
    /// What `st_blocks` counts in.
    const BLOCK_BYTES: u64 = 512;
    let mut bytes = 0;
    each_file(folder, &mut |path| {
        bytes += std::fs::metadata(path)?.blocks() * BLOCK_BYTES;
        Ok(())
    })?;
    Ok(bytes)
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
