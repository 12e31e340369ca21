//! Tuned stock PostgreSQL with two hot standbys, of which a commit waits for either.

use anyhow::{Result, ensure};
use harness::hosts::{DISK, Network, PORT};
use harness::{Major, Session, postgresql_bin, postgresql_major};

use super::data::DataSet;
use super::system::{Servers, StorageReads};
use super::zone::Zone;

/// The standbys are named after their zones.
const QUORUM: &str = "ANY 1 (b, c)";
const STANDBYS_COUNT: &str = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'";

pub struct Stock {
    network: Network,
    tuning: Vec<String>,
}

impl Stock {
    pub fn new(network: &Network, memory_mib: u64, data_sets: &[DataSet]) -> Stock {
        let largest_mib = data_sets.iter().map(|data| data.mebibytes).max().unwrap_or_default();
        let mut tuning = vec![
            format!("shared_buffers={}MB", memory_mib / 4),
            format!("effective_cache_size={}MB", memory_mib * 3 / 4),
            format!("max_wal_size={}MB", (largest_mib / 2).max(1024)),
        ];
        let fixed = [
            "checkpoint_timeout=30min",
            "wal_compression=lz4",
            "effective_io_concurrency=64",
            "maintenance_io_concurrency=64",
            "huge_pages=off",
        ];
        tuning.extend(fixed.map(str::to_owned));
        tuning.extend((Major::V18 <= postgresql_major()).then(|| "io_workers=16".to_owned()));
        Stock {
            network: network.clone(),
            tuning,
        }
    }
}

/// A shell script that runs one of PostgreSQL's programs in the host's disk.
fn as_postgres(command: &str) -> String {
    let user = "setpriv --reuid postgres --regid postgres --init-groups --reset-env";
    format!("cd {DISK}; {user} {}/{command}", postgresql_bin())
}

fn start_script() -> String {
    as_postgres(&format!(
        "pg_ctl start --timeout 180 -D {DISK}/data -l log/postgresql.log"
    ))
}

fn primary(zones: &[Zone; 3]) -> Result<Session> {
    Session::open(&format!("postgres://postgres@{}:{PORT}", zones[0].host.address()))
}

impl Servers for Stock {
    fn create(&mut self, zones: &[Zone; 3]) -> Result<[String; 2]> {
        let host = &zones[0].host;
        host.shell(&as_postgres(
            "initdb -U postgres -E UTF8 --locale=C.UTF-8 --data-checksums -A trust -D data",
        ))?;
        let (data, tuning) = (host.disk().join("data"), self.tuning.join("\n"));
        let network = format!("listen_addresses='*'\nport={PORT}\nunix_socket_directories=''\nssl=on");
        std::fs::write(data.join("postgresql.auto.conf"), format!("{tuning}\n{network}\n"))?;
        let rules = "host all all samenet trust\nhostssl replication all samenet trust\n";
        std::fs::write(data.join("pg_hba.conf"), rules)?;
        zones[0].make_certificate("postgres")?;
        host.shell(&start_script())?;
        Ok(["postgres".to_owned(), String::new()])
    }

    fn add_replicas(&self, zones: &[Zone; 3]) -> Result<()> {
        for Zone { host, .. } in &zones[1..] {
            let (address, name) = (zones[0].host.address(), host.zone());
            let source = format!("host={address} port={PORT} user=postgres sslmode=require application_name={name}");
            host.shell(&as_postgres(&format!(
                "pg_basebackup -R -C -S {name} -c fast --no-manifest -d '{source}' -D data"
            )))?;
            host.shell(&start_script())?;
        }
        let quorum = format!("ALTER SYSTEM SET synchronous_standby_names = '{QUORUM}'");
        primary(zones)?.sql(&quorum).map(drop)
    }

    fn start(&mut self, zones: &[Zone; 3]) -> Result<()> {
        zones.iter().try_for_each(|zone| zone.start(&start_script()))?;
        self.network
            .wait_for("both standbys", || self.check(zones).map(|()| true))
    }

    fn check(&self, zones: &[Zone; 3]) -> Result<()> {
        ensure!(
            primary(zones)?.sql(STANDBYS_COUNT)? == "2",
            "a standby is not synchronous"
        );
        Ok(())
    }

    fn stop(&self, zones: &[Zone; 3]) -> Result<()> {
        // A standby would otherwise replay this turn's WAL during the next one.
        let session = primary(zones)?;
        let end = session.sql("SELECT pg_current_wal_flush_lsn() - 65536")?;
        let replayed = format!("SELECT count(*) FROM pg_stat_replication WHERE '{end}' <= replay_lsn");
        self.network
            .wait_for("the standbys' replay", || Ok(session.sql(&replayed)? == "2"))?;
        let stop = as_postgres("pg_ctl stop --timeout 180 -D data");
        zones.iter().try_for_each(|zone| zone.host.shell(&stop).map(drop))
    }

    fn storage_reads(&self, _: &[Zone; 3]) -> Result<Option<StorageReads>> {
        Ok(None)
    }

    fn describe(&self) -> String {
        format!(
            "**Stock** has data checksums, two hot standbys with `{QUORUM}` over TLS, and `{}`.",
            self.tuning.join("`, `")
        )
    }
}
