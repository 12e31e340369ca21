//! The contents of a sample.

use std::io::{self, Write};
use std::ops::AddAssign;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The name of the socket, in an instance's folder of sockets.
pub const SOCKET: &str = "load";
/// The wait event of a session that waits for nothing.
pub const CPU: &str = "CPU";
/// The wait event of a session that waits for a page from a storage node.
pub const STORAGE_READ: &str = "IO:DataFileRead";

const SEND_TIMEOUT: Duration = Duration::from_millis(500);

/// What a database server is doing.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sample {
    /// The sessions that are running a statement.
    pub sessions: Vec<Session>,
    /// What each normalized statement has done since the previous sample.
    pub queries: Vec<(String, QueryCounts)>,
    /// The server's counters.
    pub counters: Counters,
}

/// An active session.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Session {
    /// [`CPU`], or a wait event as `TYPE:NAME`.
    pub wait: String,
    /// Its normalized statement.
    pub query: String,
    /// The user who logged in.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// The database.
    pub database: String,
    /// The name that the client has given itself.
    pub application: String,
}

/// The work of one query.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QueryCounts {
    /// Executions.
    pub calls: u64,
    /// Pages read from storage nodes.
    pub reads: u64,
    /// Bytes of WAL.
    pub wal_bytes: u64,
    /// Microseconds from the arrival of its executions until their end. Earlier releases measured none.
    #[serde(default)]
    pub elapsed_us: u64,
}

/// A server's gauges, and its totals since it started. A field is `None` if the engine does not measure it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// Client connections of the server. A detached session of the connection pool has none.
    pub connections: u64,
    /// Sessions that are running a statement.
    pub active_sessions: u64,
    /// Active sessions that wait for nothing.
    pub sessions_on_cpu: u64,
    /// Active sessions that wait for a lock.
    pub blocked_sessions: u64,
    /// The time since the server started.
    pub uptime_seconds: u64,
    /// Total statements of clients.
    pub queries: u64,
    /// Total commits.
    pub commits: u64,
    /// Total rollbacks.
    pub rollbacks: u64,
    /// Total deadlocks.
    pub deadlocks: u64,
    /// Total pages found in the server's buffers.
    pub buffer_hits: u64,
    /// Total pages not found there.
    pub buffer_misses: u64,
    /// Clients' transactions in progress.
    pub open_transactions: Option<u64>,
    /// The age of the oldest transaction ID that is not frozen.
    pub transaction_id_age: Option<u64>,
    /// Undo logs that are not purged yet.
    pub history_list_length: Option<u64>,
    /// Total failed attempts to connect.
    pub login_failures: Option<u64>,
    /// Total connections that were not closed properly.
    pub aborted_clients: Option<u64>,
    /// Total `SELECT` statements.
    pub selects: Option<u64>,
    /// Total `INSERT` statements.
    pub inserts: Option<u64>,
    /// Total `UPDATE` statements.
    pub updates: Option<u64>,
    /// Total `DELETE` statements.
    pub deletes: Option<u64>,
    /// Total time spent waiting for row locks.
    pub row_lock_ms: Option<u64>,
}

impl Sample {
    /// A sample whose counts of active sessions are derived from `sessions`.
    pub fn new(sessions: Vec<Session>, queries: Vec<(String, QueryCounts)>, counters: Counters) -> Sample {
        let waiting = |prefix: &str| sessions.iter().filter(|one| one.wait.starts_with(prefix)).count() as u64;
        let counters = Counters {
            active_sessions: sessions.len() as u64,
            sessions_on_cpu: waiting(CPU),
            blocked_sessions: waiting("Lock:"),
            ..counters
        };
        Sample {
            sessions,
            queries,
            counters,
        }
    }

    /// Answers a connection, and closes it.
    pub fn send(&self, mut stream: UnixStream) -> io::Result<()> {
        stream.set_write_timeout(Some(SEND_TIMEOUT))?;
        stream.write_all(&serde_json::to_vec(self)?)
    }
}

impl QueryCounts {
    /// No work.
    pub const ZERO: QueryCounts = QueryCounts {
        calls: 0,
        reads: 0,
        wal_bytes: 0,
        elapsed_us: 0,
    };
}

impl AddAssign for QueryCounts {
    fn add_assign(&mut self, other: QueryCounts) {
        self.calls = self.calls.saturating_add(other.calls);
        self.reads = self.reads.saturating_add(other.reads);
        self.wal_bytes = self.wal_bytes.saturating_add(other.wal_bytes);
        self.elapsed_us = self.elapsed_us.saturating_add(other.elapsed_us);
    }
}
