//! MariaDB's replication threads on a reader: their settings and their start.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ChildStderr;

use compute_innodb::local::TEMPORARY;
use compute_innodb::maintenance::Session;
use compute_innodb::process::path_argument;
use compute_innodb::reader::{Protocol, Replica, SourceLogin};
use innodb_messages::maintenance::POSITION_FILE;

use crate::server::Running;
use crate::server_log;

/// They override the cluster's settings, in which replication means that from another server into the writer.
const ARGUMENTS: [&str; 28] = [
    "--read-only=1",
    "--event-scheduler=OFF",
    "--init-file=",
    "--init-slave=",
    // Nothing that a reader writes outlives it.
    "--innodb-flush-log-at-trx-commit=0",
    "--innodb-undo-log-truncate=0",
    "--innodb-buffer-pool-dump-at-shutdown=0",
    "--log-slave-updates=0",
    "--binlog-checksum=NONE",
    "--skip-slave-start=1",
    "--replicate-same-server-id=1",
    "--replicate-events-marked-for-skip=REPLICATE",
    "--gtid-strict-mode=0",
    "--gtid-ignore-duplicates=0",
    "--slave-exec-mode=STRICT",
    "--slave-ddl-exec-mode=STRICT",
    "--slave-skip-errors=OFF",
    "--slave-type-conversions=",
    "--slave-run-triggers-for-rbr=NO",
    "--slave-parallel-threads=0",
    "--slave-compressed-protocol=0",
    "--slave-max-allowed-packet=1G",
    "--slave-net-timeout=31536000",
    "--read-binlog-speed-limit=0",
    "--rpl-semi-sync-slave-enabled=0",
    "--rpl-semi-sync-master-enabled=0",
    "--relay-log-purge=1",
    "--max-relay-log-size=16M",
];
/// An argument can only add to these lists.
const CLEAR_FILTERS: &str = "SET GLOBAL replicate_do_db = '', replicate_ignore_db = '', replicate_rewrite_db = '', replicate_do_table = '', \
    replicate_ignore_table = '', replicate_wild_do_table = '', replicate_wild_ignore_table = ''";

/// The last arguments of a reader's server. It uses none of the writer's replication files.
pub(crate) fn arguments(folder: &Path) -> Vec<OsString> {
    let files = [
        ("master-info-file", "master.info"),
        ("relay-log", "relay"),
        ("relay-log-index", "relay.index"),
    ];
    let mut arguments = Vec::from(ARGUMENTS.map(OsString::from));
    arguments.extend(files.map(|(option, name)| path_argument(option, &folder.join(TEMPORARY).join(name))));
    arguments.push(path_argument("relay-log-info-file", &folder.join(POSITION_FILE)));
    arguments
}

pub(crate) struct MariadbReplica;

impl Replica for MariadbReplica {
    const NAME: &str = "MariaDB";
    const PROTOCOL: Protocol = Protocol::Mariadb;
    const POSITION_LINE: usize = 4;
    type Redo = innodb_redo::MariaDb;
    type Server = Running;

    fn forward_log(log: ChildStderr) -> Vec<String> {
        server_log::forward(log)
    }

    fn start(session: &Session, source: &SourceLogin) -> io::Result<()> {
        let source = format!("CHANGE MASTER TO {}, MASTER_USE_GTID = no", source.options("MASTER"));
        session
            .run(&[
                CLEAR_FILTERS,
                "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos",
                &source,
                "START SLAVE",
            ])
            .map(drop)
    }

    fn is_running(session: &Session) -> io::Result<bool> {
        Ok(session.run(&["SHOW GLOBAL STATUS LIKE 'Slave_running'"])? == ["Slave_running\tON"])
    }
}
