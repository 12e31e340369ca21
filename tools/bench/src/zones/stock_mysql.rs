//! Tuned stock MySQL with two semi-synchronous replicas, of which a commit waits for either.

use anyhow::{Context, Result, ensure};
use harness::hosts::{DISK, Network, PORT};

use super::sizes::Sizes;
use super::stock_mariadb::{copy_data, login, shut_down, sql};
use super::system::{Servers, StorageReads};
use super::zone::Zone;

const PRIMARY: &str = "log_bin=binlog sync_binlog=1 plugin_load_add=semisync_source.so rpl_semi_sync_source_enabled=ON \
    rpl_semi_sync_source_timeout=3600000";
const REPLICA: &str =
    "skip_log_bin plugin_load_add=semisync_replica.so rpl_semi_sync_replica_enabled=ON relay_log=relay";
const SYNCHRONOUS_REPLICAS_COUNT: &str = "SELECT group_concat(variable_value ORDER BY variable_name) FROM performance_schema.global_status \
    WHERE variable_name IN ('rpl_semi_sync_source_clients', 'rpl_semi_sync_source_status')";

pub struct Stock {
    network: Network,
    program: String,
    tuning: String,
}

impl Stock {
    pub fn new(network: &Network, sizes: &Sizes) -> Result<Stock> {
        Ok(Stock {
            network: network.clone(),
            program: format!(
                "{} --no-defaults --user=root --datadir={DISK}/data",
                crate::mysql::server()?
            ),
            tuning: format!(
                "innodb_buffer_pool_size={}M innodb_buffer_pool_instances=1 innodb_redo_log_capacity=2G innodb_io_capacity=1000 \
                 innodb_log_writer_threads=OFF innodb_buffer_pool_load_at_startup=0 character_set_server=utf8mb4",
                sizes.memory / 2
            ),
        })
    }

    fn start_one(
        &self,
        zone: &Zone,
        (server_id, role): (usize, &str),
        start: impl Fn(&Zone, &str) -> Result<()>,
    ) -> Result<()> {
        let settings = String::from_iter(
            self.tuning
                .split(' ')
                .chain(role.split(' '))
                .map(|setting| format!(" --{setting}")),
        );
        let script = format!(
            "mkdir -p {DISK}/log; setsid {} --pid-file={DISK}/pid --socket={DISK}/socket --port={PORT} --mysqlx=OFF --skip-name-resolve \
             --init-file={DISK}/data/init.sql --server-id={server_id}{settings} >>{DISK}/log/mysql.log 2>&1 </dev/null &",
            self.program
        );
        start(zone, &script)?;
        self.network.wait_for("MySQL", || sql(zone, "SELECT 1").map(|_| true))
    }

    fn start_all(&self, zones: &[Zone; 3], start: impl Fn(&Zone, &str) -> Result<()>) -> Result<()> {
        (1..)
            .zip([PRIMARY, REPLICA, REPLICA])
            .zip(zones)
            .try_for_each(|(role, zone)| self.start_one(zone, role, &start))
    }
}

fn without_limits(zone: &Zone, script: &str) -> Result<()> {
    zone.host.shell(script).map(drop)
}

impl Servers for Stock {
    fn create(&mut self, [zone, ..]: &[Zone; 3]) -> Result<[String; 2]> {
        zone.host.shell(&format!("{} --initialize-insecure", self.program))?;
        let [user, password] = login();
        let account = format!(
            "SET sql_log_bin = 0;\nCREATE USER IF NOT EXISTS {user} IDENTIFIED BY '{password}';\nGRANT ALL ON *.* TO {user};\n"
        );
        std::fs::write(zone.host.disk().join("data/init.sql"), account)?;
        self.start_one(zone, (1, "skip_log_bin"), without_limits)
            .map(|()| login())
    }

    fn add_replicas(&self, zones @ [first, others @ ..]: &[Zone; 3]) -> Result<()> {
        shut_down(first)?;
        // Each server needs a UUID of its own.
        std::fs::remove_file(first.host.disk().join("data/auto.cnf"))?;
        copy_data(zones)?;
        self.start_all(zones, without_limits)?;
        let (address, [user, password]) = (first.host.address(), login());
        let follow = format!(
            "CHANGE REPLICATION SOURCE TO source_host = '{address}', source_port = {PORT}, source_user = '{user}', \
             source_password = '{password}', source_ssl = 1, source_connect_retry = 1, source_retry_count = 0; START REPLICA"
        );
        others.iter().try_for_each(|zone| sql(zone, &follow).map(drop))
    }

    fn start(&mut self, zones: &[Zone; 3]) -> Result<()> {
        self.start_all(zones, |zone, script| zone.start(script))?;
        self.network
            .wait_for("both replicas", || self.check(zones).map(|()| true))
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
        let status = sql(first, "SHOW BINARY LOG STATUS")?;
        let mut fields = status.split('|');
        let (file, offset) = fields.next().zip(fields.next()).context("a binlog position")?;
        for zone in others {
            let waited = sql(zone, &format!("SELECT 0 <= SOURCE_POS_WAIT('{file}', {offset}, 1200)"))?;
            ensure!(waited == "1", "a replica does not catch up");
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
