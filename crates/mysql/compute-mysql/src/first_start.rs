//! MySQL's first start after a backtrack, a clone or a restore.
//!
//! A replica may hold transactions that this history lacks, and the next ones here must not take their places. So the server gets a new
//! `server_uuid`, and a binlog that no earlier position matches:
//!
//! - The first GTID of that UUID counts as purged. A replica without it is asking for purged transactions.
//! - All earlier files are purged, and the next one has a number above those of the abandoned timeline.
//!
//! Invariant: every step can be repeated after a crash.

use std::io;

use compute_innodb::binlog_names::ForkedBinlog;
use compute_innodb::directory::Directory;
use compute_innodb::options;
use innodb_messages::DATA;
use volume::FirstStart;

use crate::accounts::literal;
use crate::config::{self, Config};
use crate::settings::{ENVIRONMENT_FILE, FILE, Settings};

/// A server that lacks this file generates a UUID.
pub(crate) const UUID_FILE: &[u8] = b"auto.cnf";
/// `STOP REPLICA` lasts only until the next start, so the settings have to say it.
const STOP_REPLICATION: &str = "\n[mysqld]\n# A backtrack has stopped replication. Remove the next line when you resume it.\nskip_replica_start = ON\n";

/// What the first start on a fork does about replication.
pub(crate) struct ReplicationReset {
    binlog: Option<ForkedBinlog>,
    stops_replica: bool,
}

impl ReplicationReset {
    pub(crate) fn plan(
        first_start: FirstStart,
        directory: &Directory,
        settings: &Settings,
        now_us: u64,
    ) -> ReplicationReset {
        let is_replica = directory.below(b"").any(|(path, _)| is_relay_log_index(path));
        let binlog_name = settings
            .binlog_name
            .clone()
            .filter(|_| first_start.kind.resets_binlog());
        ReplicationReset {
            binlog: binlog_name.map(|name| ForkedBinlog::new(name, directory, first_start, now_us)),
            stops_replica: first_start.kind.stops_replication() && is_replica,
        }
    }

    /// Changes the files of the cluster's directory and of the data directory, and returns the settings to start with.
    pub(crate) fn prepare(&self, config: &Config, settings: Settings) -> io::Result<Settings> {
        if let Some(binlog) = &self.binlog {
            binlog.skip_earlier_numbers(&config.folder().join(DATA))?;
        }
        let (paths, is_needed) = (
            [FILE, ENVIRONMENT_FILE].map(|name| config.directory.join(name)),
            |settings: &Settings| self.stops_replica && settings.starts_replica,
        );
        options::append_while(paths, STOP_REPLICATION, settings, is_needed, || {
            config::settings(config)
        })
    }

    /// The statements to run before the first client. MySQL does not start if one fails.
    pub(crate) fn statements(&self) -> Option<String> {
        let first_file = literal(&self.binlog.as_ref()?.file(1));
        Some(format!(
            "SET GLOBAL gtid_purged = CONCAT('+', @@server_uuid, ':1');\nPURGE BINARY LOGS TO {first_file};\n"
        ))
    }

    /// What the operator is told once the server has started.
    pub(crate) fn notices(&self) -> Vec<String> {
        let of_binlog = self.binlog.iter().map(|binlog| {
            format!(
                "the binlog was reset and begins with {}: a replica with an earlier position stops with error 1236\n\
                 hint:  reload each replica from a new dump",
                binlog.file(1)
            )
        });
        let of_replica = self.stops_replica.then(|| {
            format!(
                "replication into this cluster is stopped, because it would apply undone transactions again, or those that another region applies\n\
                 hint:  to resume it, check its position, run START REPLICA, and remove skip_replica_start from {FILE}"
            )
        });
        of_binlog.chain(of_replica).collect()
    }
}

/// Each channel of replication has an index of its relay logs. MySQL replaces it by deleting it and then renaming a copy, so a fork may
/// have only the copy.
fn is_relay_log_index(path: &[u8]) -> bool {
    let path = path.strip_suffix(b"_crash_safe").unwrap_or(path);
    path.starts_with(b"relay") && path.ends_with(b".index") && !path.contains(&b'/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_recognized_while_its_relay_log_rotates() {
        for path in ["relay.index", "relay-shop.index", "relay.index_crash_safe"] {
            assert!(is_relay_log_index(path.as_bytes()), "{path}");
        }
        for path in ["binlog.index_crash_safe", "relay", "relay/t.index"] {
            assert!(!is_relay_log_index(path.as_bytes()), "{path}");
        }
    }
}
