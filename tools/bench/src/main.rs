//! The benchmarks. Each compares Borealis with what a user would run instead, in one run on one machine, and reports ratios.
//!
//! Every system lives under the temporary directory.

mod analytics;
mod clients;
mod cpu;
mod disk;
mod failovers;
mod global;
mod hosts;
mod large;
mod latency;
mod machine;
mod mariadb;
mod mariadb_writers;
mod memory;
mod models;
mod mysql;
mod opening;
mod output;
mod protection;
mod readers;
mod repair;
mod security;
mod segments;
mod serverless;
mod soak;
mod spread;
mod stock;
mod system;
mod tables;
mod time;
mod transfer;
mod zones;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

use crate::analytics::{generated, tpch};
use crate::zones::{Engine, Suite};

/// Measures Borealis beside what a user would run instead.
#[derive(Parser)]
enum Command {
    /// Borealis beside tuned PostgreSQL in three zones with equal disks and memory, and with data larger than that. It needs root.
    Zones(zones::Options),
    /// The same beside tuned MariaDB with two semi-synchronous replicas. It needs root.
    ZonesMariadb(zones::Options),
    /// Writes, a hot row and point selects beside MySQL with two semi-synchronous replicas. It needs root.
    ZonesMysql(zones::Options),
    /// The Aurora paper's experiments on data size, replica lag and hot rows, in the same zones beside PostgreSQL. It needs root.
    Paper(zones::Options),
    /// The same beside MariaDB. It needs root.
    PaperMariadb(zones::Options),
    /// The paper's experiment with 50 to 5,000 clients, in larger zones beside PostgreSQL with PgBouncer. It needs root.
    Connections(zones::Options),
    /// The same beside MariaDB with its thread pool. It needs root.
    ConnectionsMariadb(zones::Options),
    /// Serves one limited disk for those benchmarks.
    #[command(hide = true)]
    ServeDisk { file: PathBuf },
    /// Six full segments a group against three full ones and three tails.
    Segments(segments::Sizes),
    /// A long load on one cluster: do memory and disk of the storage nodes stay within their bounds?
    Soak(soak::Sizes),
    /// A volume of 30 GB under load and failures: does every daemon stay within its memory limit?
    Large(large::Sizes),
    /// A volume of many groups, opened again and again after `kill -9` of everything.
    Opening(opening::Size),
    /// A storage node with an empty disk becomes whole: how fast, and what commits feel of it.
    Repair(repair::Sizes),
    /// Readers beside stock streaming standbys: their start, lag, speed and cost.
    Readers(readers::Sizes),
    /// How long writes stand still when a reader takes over, beside the restart of a single writer.
    Failovers(failovers::Sizes),
    /// Three hosts beside Patroni: commit latency, forwarding, TLS and the loss of a host. It needs root.
    Hosts(hosts::Sizes),
    /// Two regions: lag, switchover, failover, seeding, and the cost to the writer and the link. It needs root.
    Global(global::Sizes),
    /// More clients than backends, beside PgBouncer.
    Clients(clients::Sizes),
    /// What a retention window and a backup cost, and how long clones and backtracks take.
    Time(time::Sizes),
    /// How soon a cluster that is restored from S3 answers, and how fast it is in its first seconds.
    Restore(time::restore::Size),
    /// The import and the export of a data directory, beside `cp`.
    Transfer(transfer::Size),
    /// How long an upgrade to a later major version holds writes.
    Upgrade(time::upgrade::Size),
    /// MariaDB's restarts, and the rate of its redo.
    Mariadb(mariadb::Sizes),
    /// MySQL's restarts, and the rate of its redo.
    Mysql {
        /// Measurements of each restart.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
    },
    /// Several MariaDB writers beside one: throughput, and the others' stall when one dies.
    MariadbWriters(mariadb_writers::Sizes),
    /// MariaDB's readers: the cost of the binlog, start time, lag and failover time.
    MariadbReaders(mariadb::readers::Sizes),
    /// MariaDB's point selects at the endpoint beside a direct connection, and an idle session's wait in a failover.
    MariadbSessions {
        /// Of one second for each side.
        #[arg(long, default_value_t = 10)]
        rounds: usize,
    },
    /// What encryption at rest, server isolation and SQL auditing cost. It needs root.
    Security(security::Sizes),
    /// What the automatic backup and the encryption of local files cost.
    Protection(protection::Sizes),
    /// How long resizes, bursts, resumes and new readers take, and what paused clusters cost.
    Serverless(serverless::Sizes),
    /// Batched model calls, local embeddings and imports from S3. It downloads a model.
    Models(models::Sizes),
    /// Parallel query on the 22 queries derived from TPC-H, beside stock PostgreSQL and DuckDB.
    Tpch(tpch::Sizes),
    /// The same on the reports of a shop.
    Dashboard(generated::Sizes),
    /// The same on ClickBench's 43 queries with generated data. `BOREALIS_CLICKBENCH` must name a checkout of ClickBench.
    Clickbench(generated::Sizes),
}

fn main() -> Result<()> {
    match &Command::parse() {
        Command::Zones(options) => zones::run(Engine::Postgresql, Suite::Reads, options),
        Command::ZonesMysql(options) => zones::run(Engine::Mysql, Suite::Cached, options),
        Command::ZonesMariadb(options) => zones::run(Engine::Mariadb, Suite::Reads, options),
        Command::Paper(options) => zones::run(Engine::Postgresql, Suite::Paper, options),
        Command::PaperMariadb(options) => zones::run(Engine::Mariadb, Suite::Paper, options),
        Command::Connections(options) => zones::run(Engine::Postgresql, Suite::Connections, options),
        Command::ConnectionsMariadb(options) => zones::run(Engine::Mariadb, Suite::Connections, options),
        Command::ServeDisk { file } => zones::disk_server::run(file),
        Command::Segments(sizes) => segments::run(sizes),
        Command::Soak(sizes) => soak::run(sizes),
        Command::Large(sizes) => large::run(sizes),
        Command::Opening(size) => opening::run(size),
        Command::Repair(sizes) => repair::run(sizes),
        Command::Readers(sizes) => readers::run(sizes),
        Command::Failovers(sizes) => failovers::run(sizes),
        Command::Hosts(sizes) => hosts::run(sizes),
        Command::Global(sizes) => global::run(sizes),
        Command::Clients(sizes) => clients::run(sizes),
        Command::Time(sizes) => time::run(sizes),
        Command::Restore(size) => time::restore::run(size),
        Command::Transfer(size) => transfer::run(size),
        Command::Upgrade(size) => time::upgrade::run(size),
        Command::Mariadb(sizes) => mariadb::run(sizes),
        Command::Mysql { rounds } => mysql::run(*rounds),
        Command::MariadbWriters(sizes) => mariadb_writers::run(sizes),
        Command::MariadbReaders(sizes) => mariadb::readers::run(sizes),
        Command::MariadbSessions { rounds } => mariadb::sessions::run(*rounds),
        Command::Security(sizes) => security::run(sizes),
        Command::Protection(sizes) => protection::run(sizes),
        Command::Serverless(sizes) => serverless::run(sizes),
        Command::Models(sizes) => models::run(sizes),
        Command::Tpch(sizes) => tpch::run(sizes),
        Command::Dashboard(sizes) => generated::dashboard(sizes),
        Command::Clickbench(sizes) => generated::clickbench(sizes),
    }
}
