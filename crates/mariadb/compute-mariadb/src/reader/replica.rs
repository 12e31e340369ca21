//! MariaDB's replication threads on a reader: their settings, their start, and how far they are.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use compute_innodb::local::TEMPORARY;
use compute_innodb::process::path_argument;
use rustix::fs::{Mode, OFlags};

use super::source::{FIRST_POSITION, USER};
use crate::config::Config;
use crate::maintenance::Session;

/// The SQL thread rewrites this file after each event group.
const POSITION_FILE: &str = "relay-log.info";
/// The line of that file with the position in the source's binlog.
const POSITION_LINE: usize = 4;
/// A reader's `server_id` is its number plus this.
const SERVER_ID_BASE: u32 = 1_000_000_000;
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
pub(super) fn arguments(config: &Config) -> Vec<OsString> {
    let files = [
        ("master-info-file", "master.info"),
        ("relay-log", "relay"),
        ("relay-log-index", "relay.index"),
        ("relay-log-info-file", POSITION_FILE),
    ];
    let mut arguments = Vec::from(ARGUMENTS.map(OsString::from));
    arguments.extend(files.map(|(option, name)| path_argument(option, &config.folder().join(TEMPORARY).join(name))));
    arguments.push(format!("--server-id={}", SERVER_ID_BASE + config.number()).into());
    arguments
}

/// Makes the server replicate from this loopback port. It blocks. From then on the library refuses to change replication.
pub(super) fn start(session: &Session, port: u16, password: &str) -> io::Result<()> {
    let source = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = '{USER}', MASTER_PASSWORD = '{password}', \
         MASTER_SSL = 0, MASTER_CONNECT_RETRY = 1, \
         MASTER_HEARTBEAT_PERIOD = 0, MASTER_USE_GTID = no, MASTER_LOG_FILE = 'volume', MASTER_LOG_POS = {FIRST_POSITION}"
    );
    session
        .run(&[
            CLEAR_FILTERS,
            "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos",
            &source,
            "START SLAVE",
        ])
        .map(drop)
}

/// Whether both threads work. It blocks.
pub(super) fn is_running(session: &Session) -> io::Result<bool> {
    Ok(session.run(&["SHOW GLOBAL STATUS LIKE 'Slave_running'"])? == ["Slave_running\tON"])
}

/// Tells how far the replica has applied the source's events, without running a statement.
pub(super) struct AppliedPosition(File);

impl AppliedPosition {
    pub(super) fn open(folder: &Path) -> io::Result<AppliedPosition> {
        let (path, flags) = (
            folder.join(TEMPORARY).join(POSITION_FILE),
            OFlags::NONBLOCK | OFlags::CLOEXEC,
        );
        Ok(AppliedPosition(
            server_user::impersonate(|| rustix::fs::open(&path, flags, Mode::empty()))?.into(),
        ))
    }

    /// A read that overlaps a write may mix two numbers, so this is the lower of two readings.
    pub(super) fn read(&self) -> io::Result<Option<u32>> {
        let read = || {
            let mut bytes = [0; 1024];
            let count = self.0.read_at(&mut bytes, 0)?;
            io::Result::Ok(
                String::from_utf8_lossy(&bytes[..count])
                    .lines()
                    .nth(POSITION_LINE)
                    .and_then(|line| line.parse().ok()),
            )
        };
        Ok(read()?.min(read()?))
    }
}
