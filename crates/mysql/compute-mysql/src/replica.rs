//! MySQL's replication threads on a reader: their settings and their start.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ChildStderr;

use compute_innodb::local::TEMPORARY;
use compute_innodb::maintenance::Session;
use compute_innodb::process::path_argument;
use compute_innodb::reader::{Protocol, Replica, SourceLogin};

use crate::server::Running;
use crate::server_log;

/// They override the cluster's settings, in which replication means that from another server into the writer.
const ARGUMENTS: [&str; 23] = [
    "--super-read-only=ON",
    "--event-scheduler=OFF",
    "--init-replica=",
    // Nothing that a reader writes outlives it.
    "--innodb-flush-log-at-trx-commit=0",
    "--log-replica-updates=OFF",
    "--binlog-checksum=NONE",
    "--skip-replica-start=ON",
    "--replicate-same-server-id=ON",
    // It takes transactions with and without GTIDs, so the writer's mode may change.
    "--gtid-mode=OFF_PERMISSIVE",
    "--replica-exec-mode=STRICT",
    "--replica-skip-errors=OFF",
    "--replica-type-conversions=",
    "--replica-parallel-workers=0",
    // A retry would begin at the stored position, which the library does not update.
    "--replica-transaction-retries=0",
    "--replica-compressed-protocol=OFF",
    "--replica-max-allowed-packet=1G",
    "--replica-net-timeout=31536000",
    "--loose-rpl-semi-sync-replica-enabled=OFF",
    "--loose-rpl-semi-sync-source-enabled=OFF",
    "--relay-log-purge=ON",
    "--relay-log-recovery=OFF",
    "--relay-log-space-limit=0",
    "--max-relay-log-size=16M",
];
/// An argument can only add to these lists.
const CLEAR_FILTERS: &str = "CHANGE REPLICATION FILTER REPLICATE_DO_DB = (), REPLICATE_IGNORE_DB = (), REPLICATE_REWRITE_DB = (), \
    REPLICATE_DO_TABLE = (), REPLICATE_IGNORE_TABLE = (), REPLICATE_WILD_DO_TABLE = (), REPLICATE_WILD_IGNORE_TABLE = ()";
/// The fields of `SHOW REPLICA STATUS` before the states of both threads.
const FIELDS_BEFORE_STATES: usize = 10;

/// The last arguments of a reader's server. It uses none of the writer's relay logs.
pub(crate) fn arguments(folder: &Path) -> Vec<OsString> {
    let mut arguments = Vec::from(ARGUMENTS.map(OsString::from));
    arguments.push(path_argument("relay-log", &folder.join(TEMPORARY).join("relay")));
    arguments
}

pub(crate) struct MysqlReplica;

impl Replica for MysqlReplica {
    const NAME: &str = "MySQL";
    const PROTOCOL: Protocol = Protocol::Mysql;
    const POSITION_LINE: usize = 0;
    type Redo = mysql_redo::MySql;
    type Server = Running;

    fn forward_log(log: ChildStderr) -> Vec<String> {
        server_log::forward(log)
    }

    fn start(session: &Session, source: &SourceLogin) -> io::Result<()> {
        let source = format!(
            "CHANGE REPLICATION SOURCE TO {}, SOURCE_AUTO_POSITION = 0",
            source.options("SOURCE")
        );
        session
            .run(&["RESET REPLICA ALL", &source, CLEAR_FILTERS, "START REPLICA"])
            .map(drop)
    }

    fn is_running(session: &Session) -> io::Result<bool> {
        let status = session.run(&["SHOW REPLICA STATUS"])?;
        Ok(status
            .first()
            .is_some_and(|row| row.split('\t').skip(FIELDS_BEFORE_STATES).take(2).eq(["Yes"; 2])))
    }
}
