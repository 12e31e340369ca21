//! Stock MariaDB with semi-synchronous replicas.

use anyhow::{Result, ensure};
use mariadb_tests::Stock;

use crate::stock::Place;

/// A commit that returns is in the binlog, as Borealis's default has it where there is one.
pub const PRIMARY: [&str; 4] = [
    "log_bin=binlog",
    "sync_binlog=1",
    "server_id=100",
    "rpl_semi_sync_master_enabled=ON",
];
const REPLICA: &str = "rpl_semi_sync_slave_enabled=ON";
/// What Debian's own settings file has, and a cluster, too.
const DEBIAN: &str = "character_set_server=utf8mb4";

/// A stock server, then its replicas. All of them get the settings in `tuning`.
pub fn start(replicas_count: usize, tuning: &[&str], place: Place) -> Result<Vec<Stock>> {
    let mut start = |name, role: &[&str]| {
        let mut server = Stock::install(name, &[role, &[DEBIAN], tuning].concat())?;
        place(&server.folder().join("data"))?;
        server.start().map(|()| server)
    };
    let mut servers = vec![start("bench", if replicas_count == 0 { &[] } else { &PRIMARY })?];
    let port = servers[0].address().port;
    for number in 1..=replicas_count {
        let replica = start("bench-replica", &[REPLICA, &format!("server_id={number}")])?;
        let source = format!("master_host = '127.0.0.1', master_port = {port}, master_user = 'root'");
        replica
            .address()
            .sql(&format!("CHANGE MASTER TO {source}; START SLAVE"))?;
        servers.push(replica);
    }
    Ok(servers)
}

/// Waits until the replicas have applied all that the first server has committed.
pub fn catch_up(servers: &[Stock]) -> Result<()> {
    let position = servers[0].address().sql("SELECT @@gtid_binlog_pos")?;
    for replica in &servers[1..] {
        let waited = replica
            .address()
            .sql(&format!("SELECT MASTER_GTID_WAIT('{position}', 600)"))?;
        ensure!(waited == "0", "a replica does not catch up");
    }
    Ok(())
}
