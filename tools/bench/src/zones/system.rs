//! One of the compared systems in its three zones, and its turns.

use std::process::Command;

use anyhow::{Context, Result};
use harness::Session;
use harness::hosts::{Network, PORT};

use super::cores;
use super::zone::{ROUND_TRIP, Zone};
use crate::memory::Host as Cgroup;
use crate::peers::deployment::Topology;

/// What differs between the systems. The writer is in the first zone, and each other zone has a readable replica.
pub trait Servers {
    /// Creates and starts the writer alone, and returns its superuser's password.
    fn create(&mut self, zones: &[Zone; 3]) -> Result<String>;
    /// Adds the replicas after the load, which is faster than replaying it.
    fn add_replicas(&self, zones: &[Zone; 3]) -> Result<()>;
    /// Returns when the writer and both replicas are available.
    fn start(&mut self, zones: &[Zone; 3]) -> Result<()>;
    /// Fails if the writer was replaced or a replica was lost since the start.
    fn check(&self, zones: &[Zone; 3]) -> Result<()>;
    fn stop(&self, zones: &[Zone; 3]) -> Result<()>;
    /// What has been read from storage nodes so far, if there are any.
    fn storage_reads(&self, zones: &[Zone; 3]) -> Result<Option<StorageReads>>;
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
    pub topology: Topology,
    pub servers: Box<dyn Servers>,
    zones: [Zone<'a>; 3],
    password: String,
}

impl<'a> System<'a> {
    pub fn new(
        network: &Network,
        [a, b, c]: &'a [Cgroup; 3],
        topology: Topology,
        servers: Box<dyn Servers>,
    ) -> Result<System<'a>> {
        let zone = |name, cgroup| Zone::new(network, name, cgroup);
        Ok(System {
            topology,
            servers,
            zones: [zone("a", a)?, zone("b", b)?, zone("c", c)?],
            password: String::new(),
        })
    }

    /// The writer's comes first.
    pub fn zones(&self) -> &[Zone<'a>; 3] {
        &self.zones
    }

    /// Creates the servers, calls `load` without any limit, and stops them.
    pub fn create(&mut self, load: impl FnOnce(&System) -> Result<()>) -> Result<()> {
        self.password = self.servers.create(&self.zones)?;
        load(self).with_context(|| format!("load {}", self.topology.name()))?;
        self.servers.add_replicas(&self.zones)?;
        self.servers.stop(&self.zones)?;
        self.zones.iter().try_for_each(|zone| zone.host.delay(ROUND_TRIP / 2))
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
    pub fn session(&self, database: &str) -> Result<Session> {
        let (address, password) = (self.zones[0].host.address(), &self.password);
        Session::open(&format!("postgres://postgres:{password}@{address}:{PORT}/{database}"))
    }

    /// A program that connects to the writer through libpq, with TLS.
    pub fn client(&self, program: impl AsRef<std::ffi::OsStr>, database: &str) -> Command {
        let mut command = Command::new(program);
        command.envs([
            ("PGHOST", self.zones[0].host.address().to_string().as_str()),
            ("PGPORT", &PORT.to_string()),
            ("PGUSER", "postgres"),
            ("PGPASSWORD", &self.password),
            ("PGDATABASE", database),
            ("PGSSLMODE", "require"),
        ]);
        command
    }

    /// The same for sysbench, whose defaults would override libpq's variables.
    pub fn sysbench(&self, database: &str) -> Command {
        let mut command = self.client("sysbench", database);
        command.args(["--db-driver=pgsql", "--pgsql-user=postgres"]).args([
            format!("--pgsql-host={}", self.zones[0].host.address()),
            format!("--pgsql-port={PORT}"),
            format!("--pgsql-db={database}"),
        ]);
        command
    }
}
