//! Charges storage reads and redo log to the statement whose thread performs them.
//!
//! Read-ahead and the periodic log flush run on InnoDB's own threads, which have no statement.

use std::sync::Mutex;

use load_sample::{Dialect, QueryCounts, QueryTable, Statement};

use crate::instance::locked;
use crate::server::server;

/// The work since the previous sample.
pub(crate) static QUERIES: QueryTable = QueryTable::empty();
/// The IDs of the connections that are waiting for a page.
pub(crate) static READING: Mutex<Vec<u64>> = Mutex::new(Vec::new());

/// Shows that this thread's connection waits for pages, until it is dropped.
pub struct StorageRead(u64);

impl StorageRead {
    /// Counts the pages. The result is `None` if this thread runs no statement.
    pub fn begin(reads: u64) -> Option<StorageRead> {
        let connection = charge(QueryCounts {
            reads,
            ..QueryCounts::ZERO
        })?;
        locked(&READING).push(connection);
        Some(StorageRead(connection))
    }
}

impl Drop for StorageRead {
    fn drop(&mut self) {
        locked(&READING).retain(|connection| *connection != self.0);
    }
}

/// Counts redo log that this thread has written.
pub fn note_log(wal_bytes: u64) {
    charge(QueryCounts {
        wal_bytes,
        ..QueryCounts::ZERO
    });
}

/// Returns the ID of the connection that was charged.
fn charge(counts: QueryCounts) -> Option<u64> {
    let mut statement = Statement::none(Dialect::Mariadb);
    let (connection, text) = server().statement()?;
    statement.set(text);
    QUERIES.charge(&mut statement, counts);
    Some(connection)
}
