//! One of the compared systems in its three zones, and its turns.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::hosts::{Account, Connection, Network, PORT};
use harness::{Session, postgresql_bin};

use super::figures::Topology;
use super::zone::Zone;
use super::{Engine, cores};
use crate::memory::Host as Cgroup;

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(1800);

/// What differs between the systems. The writer is in the first zone, and each other zone has a readable replica.
pub trait Servers {
    /// Creates and starts the writer alone, and returns its superuser's name and password.
    fn create(&mut self, zones: &[Zone; 3]) -> Result<[String; 2]>;
    /// Adds the replicas after the load, which is faster than replaying it.
    fn add_replicas(&self, zones: &[Zone; 3]) -> Result<()>;
    /// Returns when the writer and both replicas are available.
    fn start(&mut self, zones: &[Zone; 3]) -> Result<()>;
    /// Fails if the writer was replaced or a replica was lost since the start.
    fn check(&self, zones: &[Zone; 3]) -> Result<()>;
    fn stop(&self, zones: &[Zone; 3]) -> Result<()>;
    /// What has been read from storage nodes so far, if there are any.
    fn storage_reads(&self, zones: &[Zone; 3]) -> Result<Option<StorageReads>>;
    /// How many checkpoints have ended so far, if the system has such separate events.
    fn checkpoints_count(&self, _: &[Zone; 3]) -> Result<Option<f64>> {
        Ok(None)
    }
    /// The port in the writer's zone that serves so many clients best.
    fn port_for(&self, _clients_count: u32) -> u16 {
        PORT
    }
    /// The port in another zone that leads to a replica.
    fn replica_port(&self) -> u16 {
        PORT
    }
    /// A paragraph for the report.
    fn describe(&self) -> String;
}

#[derive(Clone, Copy)]
pub struct StorageReads {
    /// The pages that the writer has received.
    pub pages: f64,
    /// The blocks of layers that the nodes have searched, cached or not.
    pub layer_blocks: f64,
}

pub struct System<'a> {
    pub engine: Engine,
    pub topology: Topology,
    pub servers: Box<dyn Servers>,
    zones: [Zone<'a>; 3],
    login: [String; 2],
}

impl<'a> System<'a> {
    pub fn new(
        network: &Network,
        [a, b, c]: &'a [Cgroup; 3],
        (engine, topology): (Engine, Topology),
        servers: Box<dyn Servers>,
    ) -> Result<System<'a>> {
        let zone = |name, cgroup| Zone::new(network, name, cgroup);
        Ok(System {
            engine,
            topology,
            servers,
            zones: [zone("a", a)?, zone("b", b)?, zone("c", c)?],
            login: Default::default(),
        })
    }

    /// The writer's comes first.
    pub fn zones(&self) -> &[Zone<'a>; 3] {
        &self.zones
    }

    /// Creates the servers, calls `load` without any limit, stops them, and delays the links between the zones.
    pub fn create(&mut self, round_trip: Duration, load: impl FnOnce(&System) -> Result<()>) -> Result<()> {
        self.login = self.servers.create(&self.zones)?;
        load(self).with_context(|| format!("load {}", self.topology.name()))?;
        self.servers.add_replicas(&self.zones)?;
        self.servers.stop(&self.zones)?;
        self.zones.iter().try_for_each(|zone| zone.host.delay(round_trip / 2))
    }

    /// Starts the servers with empty caches, and applies all limits.
    pub fn begin_turn(&mut self) -> Result<()> {
        self.zones.iter().try_for_each(Zone::drop_caches)?;
        self.servers.start(&self.zones)?;
        self.limit_disks(true)?;
        cores::separate(&self.zones[0])
    }

    /// Lifts the limits of disks and CPUs, calls `before_stop`, and stops the servers.
    pub fn end_turn(&mut self, before_stop: impl FnOnce(&System) -> Result<()>) -> Result<()> {
        self.servers.check(&self.zones)?;
        cores::share()?;
        self.limit_disks(false)?;
        before_stop(self)?;
        self.servers.stop(&self.zones)?;
        // The other system gets the same cgroups.
        self.zones.iter().try_for_each(Zone::drop_caches)
    }

    pub fn limit_disks(&mut self, is_limited: bool) -> Result<()> {
        self.zones.iter_mut().try_for_each(|zone| zone.limit_disk(is_limited))
    }

    /// A session with the writer, without TLS.
    pub fn session(&self, database: &str) -> Result<Connection> {
        self.target(&self.zones[0], PORT, database).connect()
    }

    /// The database on each replica.
    pub fn replicas(&self, database: &str) -> [Target; 2] {
        [1, 2].map(|zone| self.target(&self.zones[zone], self.servers.replica_port(), database))
    }

    fn target(&self, zone: &Zone, port: u16, database: &str) -> Target {
        Target::new(self.engine, (zone, port), self.login.clone(), database)
    }

    /// A program that connects to the writer through libpq, with TLS.
    fn client(&self, program: impl AsRef<std::ffi::OsStr>, database: &str) -> Command {
        let mut command = Command::new(program);
        command.envs([
            ("PGHOST", self.zones[0].host.address().to_string().as_str()),
            ("PGPORT", &PORT.to_string()),
            ("PGUSER", &self.login[0]),
            ("PGPASSWORD", &self.login[1]),
            ("PGDATABASE", database),
            ("PGSSLMODE", "require"),
        ]);
        command
    }

    pub fn pgbench(&self, database: &str) -> Command {
        self.client(Path::new(postgresql_bin()).join("pgbench"), database)
    }

    /// A file for a client's script, which replaces the previous one.
    pub fn script_file(&self, extension: &str, text: &str) -> Result<PathBuf> {
        let file = self.zones[0].host.disk().with_extension(extension);
        Ok(std::fs::write(&file, text).map(|()| file)?)
    }

    /// sysbench with this script.
    pub fn sysbench_script(&self, database: &str, script: &str) -> Result<Command> {
        let mut command = self.sysbench(database);
        command.arg(self.script_file("lua", script)?);
        Ok(command)
    }

    pub fn sysbench(&self, database: &str) -> Command {
        self.sysbench_at(PORT, database)
    }

    /// Sysbench's defaults would override libpq's variables. It uses no TLS with MariaDB.
    pub fn sysbench_at(&self, port: u16, database: &str) -> Command {
        let (mut command, [user, password]) = (self.client("sysbench", database), &self.login);
        let driver = match self.engine {
            Engine::Postgresql => "pgsql",
            Engine::Mariadb | Engine::Mysql => "mysql",
        };
        command.args([
            format!("--db-driver={driver}"),
            format!("--{driver}-host={}", self.zones[0].host.address()),
            format!("--{driver}-port={port}"),
            format!("--{driver}-user={user}"),
            format!("--{driver}-password={password}"),
            format!("--{driver}-db={database}"),
        ]);
        command
    }
}

/// A database on a zone's server.
pub struct Target {
    engine: Engine,
    address: SocketAddr,
    login: [String; 2],
    database: String,
}

impl Target {
    pub fn new(engine: Engine, (zone, port): (&Zone, u16), login: [String; 2], database: &str) -> Target {
        Target {
            engine,
            address: (zone.host.address(), port).into(),
            login,
            database: database.to_owned(),
        }
    }

    pub fn connect(&self) -> Result<Connection> {
        let ([user, password], address, database) = (&self.login, self.address, &self.database);
        if self.engine == Engine::Postgresql {
            let session = Session::open(&format!("postgres://{user}:{password}@{address}/{database}"))?;
            return Ok(Connection::Postgresql(Box::new(session)));
        }
        let account = Account::from_url(&format!("mysql://{user}:{password}@")).context("an account")?;
        let mut connection = account.connect(address, STATEMENT_TIMEOUT)?;
        connection.sql(&format!("USE {database}")).map(|_| connection)
    }
}
