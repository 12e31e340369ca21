//! Tuned stock PostgreSQL with two hot standbys, of which a commit waits for either.

use anyhow::{Result, ensure};
use harness::hosts::{DISK, Network, PORT};
use harness::{Major, Session, postgresql_bin, postgresql_major};

use super::many_clients::{BACKENDS_COUNT, CLIENTS_MAX};
use super::sizes::Sizes;
use super::system::{Servers, StorageReads};
use super::zone::Zone;

/// The standbys are named after their zones.
const QUORUM: &str = "ANY 1 (b, c)";
const PGBOUNCER_PORT: u16 = 6432;
const AS_POSTGRES: &str = "setpriv --reuid postgres --regid postgres --init-groups --reset-env";
const STANDBYS_COUNT: &str = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'";

pub struct Stock {
    network: Network,
    tuning: Vec<String>,
    has_pgbouncer: bool,
}

impl Stock {
    pub fn new(network: &Network, sizes: &Sizes) -> Stock {
        let memory_mib = sizes.memory;
        let largest_mib = sizes
            .data_sets
            .iter()
            .map(|data| data.mebibytes)
            .max()
            .unwrap_or_default();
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
            if sizes.has_many_clients() {
                "huge_pages=on"
            } else {
                "huge_pages=off"
            },
        ];
        tuning.extend(fixed.map(str::to_owned));
        tuning.extend((Major::V18 <= postgresql_major()).then(|| "io_workers=16".to_owned()));
        Stock {
            network: network.clone(),
            tuning,
            has_pgbouncer: sizes.has_many_clients(),
        }
    }
}

/// A shell script that runs one of PostgreSQL's programs in the host's disk.
fn as_postgres(command: &str) -> String {
    format!("cd {DISK}; {AS_POSTGRES} {}/{command}", postgresql_bin())
}

fn start_script() -> String {
    as_postgres(&format!(
        "pg_ctl start --timeout 180 -D {DISK}/data -l log/postgresql.log"
    ))
}

fn start_pgbouncer(zone: &Zone) -> Result<()> {
    let settings = format!(
        "[databases]\n* = host={} port={PORT} user=postgres\n[pgbouncer]\nlisten_addr = *\nlisten_port = {PGBOUNCER_PORT}\n\
         unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = {BACKENDS_COUNT}\n\
         max_client_conn = {CLIENTS_MAX}\nclient_tls_sslmode = require\nclient_tls_key_file = data/server.key\n\
         client_tls_cert_file = data/server.crt\nserver_tls_sslmode = disable\nlog_connections = 0\nlog_disconnections = 0\n\
         logfile = log/pgbouncer.log\npidfile = data/pgbouncer.pid\n",
        zone.host.address()
    );
    std::fs::write(zone.host.disk().join("pgbouncer.ini"), settings)?;
    zone.start(&format!(
        "cd {DISK}; {AS_POSTGRES} /usr/sbin/pgbouncer -q -d {DISK}/pgbouncer.ini"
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
        if self.has_pgbouncer {
            start_pgbouncer(&zones[0])?;
        }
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
        let pid_file = format!("{DISK}/data/pgbouncer.pid");
        zones[0]
            .host
            .shell(&format!("[ ! -e {pid_file} ] || kill $(cat {pid_file})"))?;
        let stop = as_postgres("pg_ctl stop --timeout 180 -D data");
        zones.iter().try_for_each(|zone| zone.host.shell(&stop).map(drop))
    }

    fn storage_reads(&self, _: &[Zone; 3]) -> Result<Option<StorageReads>> {
        Ok(None)
    }

    fn checkpoints_count(&self, zones: &[Zone; 3]) -> Result<Option<f64>> {
        let log = std::fs::read_to_string(zones[0].host.disk().join("log/postgresql.log"))?;
        Ok(Some(log.matches("checkpoint complete").count() as f64))
    }

    fn port_for(&self, clients_count: u32) -> u16 {
        if clients_count <= BACKENDS_COUNT {
            PORT
        } else {
            PGBOUNCER_PORT
        }
    }

    fn describe(&self) -> String {
        let mut text = format!(
            "**Stock** has data checksums, two hot standbys with `{QUORUM}` over TLS, and `{}`.",
            self.tuning.join("`, `")
        );
        if self.has_pgbouncer {
            text += &format!(
                " More than {BACKENDS_COUNT} clients share that many backends through PgBouncer in transaction mode."
            );
        }
        text
    }
}
