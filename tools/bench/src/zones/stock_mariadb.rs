//! Tuned stock MariaDB with two semi-synchronous replicas, of which a commit waits for either.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::hosts::{DISK, Network, PORT};

use super::Engine;
use super::many_clients::MARIADB_SETTINGS;
use super::sizes::Sizes;
use super::system::{Servers, StorageReads, Target};
use super::zone::Zone;
use crate::output::output_of;

const PRIMARY: &str = "log_bin=binlog sync_binlog=1 binlog_format=ROW rpl_semi_sync_master_enabled=ON \
    rpl_semi_sync_master_wait_point=AFTER_SYNC rpl_semi_sync_master_timeout=3600000";
/// Queued events take several times their size, and a replica has little memory beside its buffer pool.
const REPLICA: &str =
    "rpl_semi_sync_slave_enabled=ON slave_parallel_threads=4 slave_parallel_max_queued=1M relay_log=relay";
const SYNCHRONOUS_REPLICAS_COUNT: &str = "SELECT group_concat(variable_value ORDER BY variable_name) FROM information_schema.global_status \
    WHERE variable_name IN ('rpl_semi_sync_master_clients', 'rpl_semi_sync_master_status')";

pub struct Stock {
    network: Network,
    tuning: String,
}

pub(super) fn login() -> [String; 2] {
    ["root".to_owned(), "bench".to_owned()]
}

pub(super) fn sql(zone: &Zone, statements: &str) -> Result<String> {
    Target::new(Engine::Mariadb, (zone, PORT), login(), "mysql")
        .connect()?
        .sql(statements)
}

pub(super) fn shut_down(zone: &Zone) -> Result<()> {
    let script =
        format!("p=$(cat {DISK}/pid); kill $p; while [ -e {DISK}/pid ] || [ -e /proc/$p/exe ]; do sleep 0.1; done");
    zone.host.shell(&script).map(drop)
}

/// Gives the other zones the data directory of the first one's stopped server.
pub(super) fn copy_data([first, others @ ..]: &[Zone; 3]) -> Result<()> {
    let copy = |zone: &Zone| {
        output_of(
            Command::new("cp")
                .arg("-a")
                .args([first.host.disk().join("data"), zone.host.disk()]),
        )
    };
    others.iter().try_for_each(|zone| copy(zone).map(drop))
}

impl Stock {
    pub fn new(network: &Network, sizes: &Sizes) -> Stock {
        let mut tuning = format!(
            "innodb_buffer_pool_size={}M innodb_log_file_size=2G innodb_io_capacity=1000 innodb_io_capacity_max=2000 \
             innodb_flush_neighbors=0 innodb_buffer_pool_load_at_startup=0 character_set_server=utf8mb4",
            sizes.memory * 5 / 8
        );
        if sizes.has_many_clients() {
            tuning.extend(MARIADB_SETTINGS.map(|(name, value)| format!(" {name}={value}")));
        }
        Stock {
            network: network.clone(),
            tuning,
        }
    }

    /// The script returns at once.
    fn start_script(&self, server_id: usize, role: &str) -> String {
        let settings = self.tuning.split(' ').chain(role.split_whitespace());
        let settings = String::from_iter(settings.map(|setting| format!(" --{setting}")));
        format!(
            "mkdir -p {DISK}/log; setsid /usr/sbin/mariadbd --no-defaults --user=root --datadir={DISK}/data --pid-file={DISK}/pid \
             --socket={DISK}/socket --port={PORT} --skip-name-resolve --ssl-key=server.key --ssl-cert=server.crt --init-file={DISK}/data/init.sql \
             --server-id={server_id}{settings} >>{DISK}/log/mariadb.log 2>&1 </dev/null &"
        )
    }

    fn await_server(&self, zone: &Zone) -> Result<()> {
        self.network
            .wait_for("MariaDB", || sql(zone, "SELECT 1").map(|_| true))
            .map(drop)
    }

    fn start_all(&self, zones: &[Zone; 3], start: impl Fn(&Zone, &str) -> Result<()>) -> Result<()> {
        for (index, zone) in zones.iter().enumerate() {
            start(
                zone,
                &self.start_script(1 + index, if index == 0 { PRIMARY } else { REPLICA }),
            )?;
            self.await_server(zone)?;
        }
        Ok(())
    }
}

impl Servers for Stock {
    fn create(&mut self, [zone, ..]: &[Zone; 3]) -> Result<[String; 2]> {
        let install = format!("mariadb-install-db --no-defaults --user=root --datadir={DISK}/data --skip-test-db");
        zone.host.shell(&install)?;
        zone.make_certificate("root")?;
        let [user, password] = login();
        let account = format!("SET sql_log_bin = 0;\nGRANT ALL ON *.* TO {user}@'%' IDENTIFIED BY '{password}';\n");
        std::fs::write(zone.host.disk().join("data/init.sql"), account)?;
        zone.host.shell(&self.start_script(1, ""))?;
        self.await_server(zone).map(|()| login())
    }

    fn add_replicas(&self, zones @ [first, others @ ..]: &[Zone; 3]) -> Result<()> {
        shut_down(first)?;
        copy_data(zones)?;
        self.start_all(zones, |zone, script| zone.host.shell(script).map(drop))?;
        let (address, [user, password]) = (first.host.address(), login());
        let follow = format!(
            "CHANGE MASTER TO master_host = '{address}', master_port = {PORT}, master_user = '{user}', master_password = '{password}', \
             master_ssl = 1, master_use_gtid = slave_pos, master_connect_retry = 1; START SLAVE"
        );
        others.iter().try_for_each(|zone| sql(zone, &follow).map(drop))
    }

    fn start(&mut self, zones: &[Zone; 3]) -> Result<()> {
        self.start_all(zones, |zone, script| zone.start(script))?;
        self.network
            .wait_for("both replicas", || self.check(zones).map(|()| true))
            .map(drop)
    }

    fn check(&self, zones: &[Zone; 3]) -> Result<()> {
        ensure!(
            sql(&zones[0], SYNCHRONOUS_REPLICAS_COUNT)? == "2,ON",
            "a replica is not synchronous"
        );
        Ok(())
    }

    fn stop(&self, zones @ [first, others @ ..]: &[Zone; 3]) -> Result<()> {
        // A replica would otherwise apply this turn's binlog during the next one.
        let position = sql(first, "SELECT concat('\\'', @@gtid_binlog_pos, '\\'')")?;
        for zone in others {
            let waited = sql(zone, &format!("SELECT MASTER_GTID_WAIT({position}, 1200)"))?;
            ensure!(waited == "0", "a replica does not catch up");
        }
        zones.iter().rev().try_for_each(shut_down)
    }

    fn storage_reads(&self, _: &[Zone; 3]) -> Result<Option<StorageReads>> {
        Ok(None)
    }

    fn describe(&self) -> String {
        format!(
            "**Stock** has `{}`. The primary also has `{PRIMARY}`, and its two replicas connect over TLS with `{REPLICA}`. A replica \
             acknowledges before it syncs its relay log, which is a weaker guarantee than Borealis gives.",
            self.tuning
        )
    }
}
