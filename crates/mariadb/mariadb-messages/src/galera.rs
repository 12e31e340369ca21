//! What the instance asks the library of a server that is one of several writers.
//!
//! A connection carries requests of one byte. The library closes it instead of answering a request that has failed.

/// In an instance's folder.
pub const SOCKET: &str = "sockets/galera";

/// Answered by 1 if the server is part of the majority and has caught up, and otherwise by 0.
pub const IS_READY: u8 = b'r';
/// Answered by one byte, once the volume has every commit that any writer had acknowledged.
pub const CATCH_UP: u8 = b'c';
/// Answered by a [`Position`], once the volume has exactly the commits and the DDL up to there. Nothing later is applied until
/// the connection is closed.
pub const HOLD: u8 = b'h';
/// Makes the server lead the comparison of rows for a few seconds. Answered by a big-endian `u64` that changes with each DDL statement.
pub const LEAD: u8 = b'l';
/// Answered, up to the end of the stream, by the reason why the server has left the group to get a new fork. It is empty for a member.
pub const DEPARTURE: u8 = b'd';

/// The UUID of Galera's history, followed by a sequence number in little-endian order.
pub type Position = [u8; 24];

/// Galera's settings that cannot make the writers differ.
pub const FREE_SETTINGS: [&str; 5] = [
    "wsrep_sync_wait",
    "wsrep_causal_reads",
    "wsrep_slave_threads",
    "wsrep_retry_autocommit",
    "wsrep_log_conflicts",
];

/// Whether no account may change this setting.
pub fn is_fixed_setting(name: &str) -> bool {
    let is_of_galera = name.starts_with("wsrep_") && !FREE_SETTINGS.contains(&name);
    is_of_galera || name.starts_with("replicate_") || name == "binlog_format"
}
