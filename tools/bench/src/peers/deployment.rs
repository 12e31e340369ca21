//! The systems that are compared, for either engine.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use harness::{Cluster, SOON, Session};
use mariadb_tests::Address;

use super::limited_disk::LimitedDisk;
use crate::cpu;
use crate::mariadb::replication;
use crate::stock::{Copies, Place, Stock};
use crate::system::{Kind, System, output_of};

/// All workloads have their tables here.
pub const DATABASE: &str = "sbtest";
/// sysbench's rows are divided among these.
const TABLES_COUNT: u32 = 4;
const POSTGRESQL_TUNING: [&str; 4] = [
    "max_wal_size=20GB",
    "min_wal_size=2GB",
    "checkpoint_timeout=30min",
    "checkpoint_warning=0",
];
const MARIADB_TUNING: [&str; 10] = [
    "innodb_log_file_size=2G",
    "innodb_flush_log_at_trx_commit=1",
    "innodb_io_capacity=2000",
    "binlog_format=ROW",
    "binlog_row_image=MINIMAL",
    "binlog_annotate_row_events=OFF",
    "rpl_semi_sync_master_wait_point=AFTER_SYNC",
    "rpl_semi_sync_master_timeout=3600000",
    "slave_parallel_threads=4",
    "slave_parallel_max_queued=16M",
];

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    Postgresql,
    Mariadb,
}

impl Engine {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Engine::Postgresql => "PostgreSQL",
            Engine::Mariadb => "MariaDB",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Topology {
    /// Borealis as `up` creates it.
    Borealis,
    /// A stock server with two standbys or replicas, of which a commit waits for either.
    Replicated,
    /// A stock server alone.
    Alone,
}

impl Topology {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Topology::Borealis => "Borealis",
            Topology::Replicated => "stock with two replicas",
            Topology::Alone => "stock alone",
        }
    }
}

enum Servers {
    /// With the ports of the stock standbys.
    Postgresql(System, Vec<u16>),
    MariadbCluster(Cluster),
    /// The primary comes first.
    MariadbStock(Vec<mariadb_tests::Stock>),
}

/// One running system.
pub struct Deployment {
    pub engine: Engine,
    pub topology: Topology,
    servers: Servers,
    /// Borealis's epoch after the last round.
    epoch: Option<u64>,
    /// The writer's disk comes first. They are dropped after the servers.
    pub disks: Vec<LimitedDisk>,
}

/// Starts the systems, and returns them with a description of their settings.
pub fn start(engine: Engine, topologies: &[Topology], has_disks: bool) -> Result<(Vec<Deployment>, String)> {
    // Borealis starts in any case, because stock gets the memory and the compression that it chooses.
    let borealis = Deployment::start(engine, Topology::Borealis, &[], has_disks)?;
    let (memory, tuning) = match engine {
        Engine::Postgresql => (
            "SELECT name || '=' || current_setting(name) FROM unnest(ARRAY['shared_buffers', 'effective_cache_size', 'wal_compression']) name",
            &POSTGRESQL_TUNING[..],
        ),
        Engine::Mariadb => (
            "SELECT concat('innodb_buffer_pool_size=', @@innodb_buffer_pool_size)",
            &MARIADB_TUNING[..],
        ),
    };
    let memory = borealis.sql(memory)?;
    let mut tuning = [&Vec::from_iter(memory.lines()), tuning].concat();
    // InnoDB's log cannot be scaled down below the size of its buffer.
    tuning.extend((has_disks && engine == Engine::Mariadb).then_some("innodb_log_buffer_size=4M"));
    let mut all = Vec::from_iter(topologies.contains(&Topology::Borealis).then_some(borealis));
    for topology in [Topology::Replicated, Topology::Alone] {
        if topologies.contains(&topology) {
            all.push(Deployment::start(engine, topology, &tuning, has_disks)?);
        }
    }
    let replicas = match engine {
        Engine::Postgresql => {
            "The replicas are hot standbys with `ANY 1`. Borealis has its default reader. It also uses huge pages, \
            which stock gets only if an administrator reserves them."
                .to_owned()
        }
        Engine::Mariadb => format!(
            "A primary with replicas also has `{}`; the other systems have no binlog. A replica acknowledges before it syncs its relay \
             log, which is a weaker guarantee than Borealis gives. Borealis has no reader for MariaDB.",
            replication::PRIMARY.join("`, `")
        ),
    };
    let settings = format!(
        "Borealis has the defaults of `borealis up`, and clients use its cluster endpoint. Each stock server has the buffers of \
         Borealis's writer: `{}`. {replicas}",
        tuning.join("`, `")
    );
    Ok((all, settings))
}

fn start_borealis(engine: Engine, place: Option<Place>) -> Result<Servers> {
    let mut cluster = match engine {
        Engine::Postgresql => Cluster::up("bench", &[])?,
        Engine::Mariadb => mariadb_tests::up("bench", &[], &[])?,
    };
    if let Some(place) = place {
        cluster.borealis(&["down"])?;
        for kind in ["instances", "storage"] {
            let mut folders = std::fs::read_dir(cluster.directory().join(kind))?.collect::<Result<Vec<_>, _>>()?;
            folders.sort_by_key(std::fs::DirEntry::path);
            folders.iter().try_for_each(|folder| place(&folder.path()))?;
        }
        cluster.start()?;
    }
    cluster.wait_until_available()?;
    Ok(match engine {
        Engine::Postgresql => Servers::Postgresql(System::new("Borealis", Kind::Ours(cluster)), Vec::new()),
        Engine::Mariadb => Servers::MariadbCluster(cluster),
    })
}

fn standby(port: u16) -> Result<Session> {
    Session::open(&format!("host=127.0.0.1 port={port} user=postgres"))
}

impl Deployment {
    fn start(engine: Engine, topology: Topology, tuning: &[&str], has_disks: bool) -> Result<Deployment> {
        let mut disks = Vec::new();
        let place: Place = &mut |folder| {
            if has_disks {
                disks.push(LimitedDisk::mount(folder)?);
            }
            Ok(())
        };
        let (copies, replicas_count) = match topology {
            Topology::Replicated => (Copies::TwoStandbys, 2),
            _ => (Copies::None, 0),
        };
        let servers = match (topology, engine) {
            (Topology::Borealis, _) => start_borealis(engine, has_disks.then_some(place))?,
            (_, Engine::Mariadb) => Servers::MariadbStock(replication::start(replicas_count, tuning, place)?),
            (_, Engine::Postgresql) => {
                let stock = Stock::start_tuned("stock", copies, tuning, place)?;
                let ports = stock.standby_ports();
                Servers::Postgresql(System::new(topology.name(), Kind::Stock(stock)), ports)
            }
        };
        let mut started = Deployment {
            engine,
            topology,
            servers,
            epoch: None,
            disks,
        };
        let create = format!("CREATE DATABASE {DATABASE}");
        match engine {
            Engine::Postgresql => started.postgresql()?.sql("postgres", &create)?,
            Engine::Mariadb => started.mariadb()?.sql(&create)?,
        };
        started.epoch = started.cluster().map(Cluster::epoch).transpose()?;
        Ok(started)
    }

    /// Borealis, if this is it.
    pub fn cluster(&self) -> Option<&Cluster> {
        match &self.servers {
            Servers::Postgresql(system, _) => system.cluster(),
            Servers::MariadbCluster(cluster) => Some(cluster),
            Servers::MariadbStock(_) => None,
        }
    }

    /// Its PostgreSQL. That is an error for the other engine.
    pub fn postgresql(&mut self) -> Result<&mut System> {
        match &mut self.servers {
            Servers::Postgresql(system, _) => Ok(system),
            _ => bail!("this workload needs PostgreSQL"),
        }
    }

    fn mariadb(&self) -> Result<Address> {
        match &self.servers {
            Servers::Postgresql(..) => bail!("this workload needs MariaDB"),
            Servers::MariadbCluster(cluster) => Address::of(cluster.url()),
            Servers::MariadbStock(servers) => Ok(servers[0].address()),
        }
    }

    /// Its processes name these on their command lines.
    pub fn directories(&self) -> Vec<&Path> {
        match &self.servers {
            Servers::Postgresql(system, _) => vec![system.directory()],
            Servers::MariadbCluster(cluster) => vec![cluster.directory()],
            Servers::MariadbStock(servers) => servers.iter().map(|server| server.folder()).collect(),
        }
    }

    /// Runs a statement on the writer.
    pub fn sql(&self, statement: &str) -> Result<String> {
        match &self.servers {
            Servers::Postgresql(system, _) => system.sql(DATABASE, statement),
            _ => self.mariadb()?.sql(&format!("USE {DATABASE}; {statement}")),
        }
    }

    /// Runs a statement on each stock server, and nothing on Borealis.
    pub fn sql_on_stock(&self, statement: &str) -> Result<()> {
        match &self.servers {
            Servers::MariadbStock(servers) => servers
                .iter()
                .try_for_each(|server| server.address().sql(statement).map(drop)),
            Servers::Postgresql(system, ports) if system.cluster().is_none() => {
                self.sql(statement)?;
                self.catch_up()?;
                ports
                    .iter()
                    .try_for_each(|port| standby(*port)?.sql(statement).map(drop))
            }
            _ => Ok(()),
        }
    }

    /// sysbench with a script, not started yet.
    pub fn sysbench(&self, script: &str) -> Result<Command> {
        let mut command = if let Servers::Postgresql(system, _) = &self.servers {
            system.sysbench_command(DATABASE)
        } else {
            let mut command = mariadb_tests::sysbench::connected_to(&self.mariadb()?);
            command.arg(format!("--mysql-db={DATABASE}"));
            command
        };
        command.arg(script);
        Ok(command)
    }

    /// The same with one of sysbench's own scripts, on uniformly random rows.
    pub fn oltp(&self, script: &str, rows_count: u32) -> Result<Command> {
        let mut command = self.sysbench(script)?;
        command.args(["--rand-type=uniform", &format!("--tables={TABLES_COUNT}")]);
        command.arg(format!("--table-size={}", rows_count / TABLES_COUNT));
        Ok(command)
    }

    /// Creates and fills the tables of those scripts.
    pub fn load_oltp(&self, rows_count: u32) -> Result<()> {
        output_of(self.oltp("oltp_common", rows_count)?.args(["--threads=2", "prepare"]))?;
        if self.engine == Engine::Postgresql {
            let tables = Vec::from_iter((1..=TABLES_COUNT).map(|number| format!("sbtest{number} (id, k)")));
            self.sql(&format!("VACUUM ANALYZE {}", tables.join(", ")))?;
        }
        Ok(())
    }

    fn catch_up(&self) -> Result<()> {
        match &self.servers {
            Servers::MariadbStock(servers) => replication::catch_up(servers),
            Servers::Postgresql(system, ports) if !ports.is_empty() => {
                let end = system.session(DATABASE)?.sql("SELECT pg_current_wal_flush_lsn()")?;
                for port in ports {
                    let (session, began) = (standby(*port)?, Instant::now());
                    // The WAL may be flushed up to the middle of a record, which cannot be replayed yet.
                    while session.sql(&format!("SELECT '{end}' - pg_last_wal_replay_lsn() < 65536"))? != "t" {
                        ensure!(began.elapsed() < SOON, "a standby does not catch up");
                        std::thread::sleep(Duration::from_millis(50));
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Waits for the work that a round has deferred: replay, purge, compaction and the kernel's writeback.
    pub fn settle(&self) -> Result<()> {
        self.catch_up()?;
        let directories = self.directories();
        cpu::wait_for_rest_of_all(&directories);
        for folder in self.disks.iter().map(LimitedDisk::folder).chain([directories[0]]) {
            rustix::fs::syncfs(File::open(folder)?)?;
        }
        Ok(())
    }

    /// Fails if the last round had a failover, or ended without all replicas.
    pub fn check(&mut self) -> Result<()> {
        if let Some(cluster) = self.cluster() {
            let status = cluster.wait_until_available()?;
            let instances = status["instances"].as_array().context("a list of instances")?;
            let is_available = instances.iter().all(|instance| instance["state"] == "available");
            ensure!(is_available, "an instance is not available: {}", status["instances"]);
            let epoch = status["volume"]["epoch"].as_u64().map_or_else(|| cluster.epoch(), Ok)?;
            ensure!(self.epoch.replace(epoch) == Some(epoch), "the writer was replaced");
        } else if self.topology == Topology::Replicated {
            let count = self.sql(match self.engine {
                Engine::Postgresql => "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'",
                Engine::Mariadb => {
                    "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'rpl_semi_sync_master_clients' AND \
                     'ON' = (SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'rpl_semi_sync_master_status')"
                }
            })?;
            ensure!(count == "2", "the replicas are not synchronous");
        }
        Ok(())
    }
}
