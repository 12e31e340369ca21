//! MariaDB's first start after a backtrack, a clone or a restore.
//!
//! A replica may hold transactions that this history lacks. MariaDB lets a replica pass over a gap in the GTIDs unless it is in strict
//! mode, but never over purged binlogs. So the binlog is reset, and begins with a state and a file that no earlier position matches:
//!
//! - The state gets a GTID in a new domain. A replica without it is asking for purged transactions.
//! - The file's number is above those of the abandoned timeline.
//!
//! Source: sql_repl.cc (`gtid_find_binlog_file`), log.cc (`find_uniq_filename`) of MariaDB 10.11.

use std::io;
use std::path::Path;

use compute::Ended;
use compute_innodb::binlog_names::ForkedBinlog;
use compute_innodb::directory::Directory;
use compute_innodb::options;
use innodb_messages::DATA;
use server_user::impersonate;
use volume::{FirstStart, ForkKind};

use crate::config::Config;
use crate::settings::{ENVIRONMENT_FILE, FILE, Settings};

/// `STOP SLAVE` lasts only until the next start, so the settings have to say it.
const STOP_REPLICATION: &str = "\n[mariadbd]\n# A backtrack has stopped replication. Remove the next line when you resume it.\nskip_slave_start = ON\n";

/// What one start does about replication. It is nothing unless the volume is a new fork.
#[derive(Default)]
pub(crate) struct ReplicationReset {
    binlog: Option<BinlogReset>,
    stops_replica: bool,
}

struct BinlogReset {
    files: ForkedBinlog,
    now_us: u64,
    /// Whether the server's own sequence numbers jump past those of the abandoned timeline. A server that replicates, or that may
    /// become a replica of its source, shares its domain with that source and keeps its place there.
    skips_sequence: bool,
}

impl ReplicationReset {
    pub(crate) fn plan(
        first_start: FirstStart,
        directory: &Directory,
        settings: &Settings,
        now_us: u64,
    ) -> ReplicationReset {
        let is_backtrack = first_start.kind == ForkKind::Backtrack;
        let has_content = |name: &str| {
            directory
                .find(name.as_bytes())
                .is_some_and(|file| 0 < directory.entries()[&file].length)
        };
        let sources = &settings.master_info_file;
        let is_replica = sources.contains('/') || has_content(sources) || has_content(&format!("multi-{sources}"));
        let binlog_name = settings
            .binlog_name
            .clone()
            .filter(|_| first_start.kind.resets_binlog());
        ReplicationReset {
            binlog: binlog_name.map(|name| BinlogReset {
                files: ForkedBinlog::new(name, directory, first_start, now_us),
                now_us,
                skips_sequence: is_backtrack && !is_replica,
            }),
            stops_replica: first_start.kind.stops_replication() && is_replica,
        }
    }

    /// Changes the files of the cluster's directory and of the `data` directory, and returns the settings to start with.
    pub(crate) fn prepare(&self, config: &Config, data: &Path, settings: Settings) -> io::Result<Settings> {
        let cluster = &config.directory;
        if let Some(binlog) = &self.binlog {
            binlog.files.skip_earlier_numbers(data)?;
        }
        let read =
            || crate::settings::instance_text(cluster, &config.settings).and_then(|text| Settings::read(cluster, text));
        let is_needed = |settings: &Settings| self.stops_replica && settings.starts_replica;
        options::append_while(
            [FILE, ENVIRONMENT_FILE].map(|name| cluster.join(name)),
            STOP_REPLICATION,
            settings,
            is_needed,
            read,
        )
    }

    /// The statements to run before the first client. The lock keeps events and replica threads from writing in between.
    pub(crate) fn statements(&self) -> Option<String> {
        let BinlogReset {
            now_us, skips_sequence, ..
        } = self.binlog.as_ref()?;
        let new_domain = format!("'{}-0-{now_us}'", now_us / 1_000_000);
        let own_domain = match skips_sequence {
            true => format!("CONCAT_WS('-', @@gtid_domain_id, @@server_id, {now_us})"),
            false => "NULL".to_owned(),
        };
        Some(format!(
            "FLUSH LOCAL TABLES WITH READ LOCK;\n\
             SET @state = CONCAT_WS(',', NULLIF(@@gtid_binlog_state, ''), {own_domain}, {new_domain});\n\
             RESET MASTER;\n\
             SET GLOBAL gtid_binlog_state = @state;\n\
             UNLOCK TABLES;\n\
             FLUSH LOCAL BINARY LOGS;\n"
        ))
    }

    /// What the operator is told once the server has started.
    pub(crate) fn notices(&self, directory: &Directory) -> Result<Vec<String>, Ended> {
        let mut notices = Vec::new();
        if let Some(binlog) = &self.binlog {
            // MariaDB starts even if a statement fails, but skips the rest. The last one creates the second file.
            if directory.find(binlog.files.file(2).as_bytes()).is_none() {
                return Err(Ended::Refused(
                    "MariaDB has not reset its binlog, which replicas need after a change of history".to_owned(),
                ));
            }
            notices.push(format!(
                "the binlog was reset and begins with {}: a replica with an earlier position stops with error 1236\n\
                 hint:  reload each replica from a new dump; the cluster's own readers need nothing",
                binlog.files.file(1)
            ));
        }
        if self.stops_replica {
            notices.push(format!(
                "replication into this cluster is stopped, because it would apply undone transactions again, or those that another region applies\n\
                 hint:  to resume it, check its position, run START ALL SLAVES, and remove skip_slave_start from {FILE}"
            ));
        }
        Ok(notices)
    }
}

/// The statements that Borealis runs before the first client, if it has any, followed by the user's `init_file`.
pub(crate) fn init_statements(
    config: &Config,
    settings: &Settings,
    reset: &ReplicationReset,
    is_first_server: bool,
) -> io::Result<Option<Vec<u8>>> {
    let mut own = reset.statements().unwrap_or_default();
    if config.renews_password && is_first_server {
        own += &crate::config::password_renewal(config)?;
    }
    if own.is_empty() {
        return Ok(None);
    }
    let mut statements = Vec::from(format!(
        "SET @logs = @@sql_log_bin, sql_log_bin = 0, sql_log_off = 1, tx_read_only = 0, sql_mode = '', max_statement_time = 0;\n\
             {own}\
             SET sql_log_bin = @logs, sql_log_off = DEFAULT, tx_read_only = DEFAULT, sql_mode = DEFAULT, max_statement_time = DEFAULT;\n"
    ));
    if let Some(path) = &settings.init_file {
        let path = config.folder().join(DATA).join(path);
        statements.extend(impersonate(|| std::fs::read(&path)).map_err(compute::files::at(&path))?);
    }
    Ok(Some(statements))
}
