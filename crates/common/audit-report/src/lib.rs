//! What the engines' libraries report to their instance process for the audit log. Each report is one datagram of JSON, without a reply.
//!
//! Invariant: a report cannot name a time, a cluster or a kind of entry other than a login or a statement.

use std::io::{self, ErrorKind};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The name of the socket in the instance's folder.
pub const SOCKET: &str = "audit";
/// The length of a datagram. JSON may take six bytes for each byte of a text.
pub const DATAGRAM_BYTES_MAX: usize = 128 << 10;
/// A library truncates a name or a reason to this length.
pub const NAME_BYTES_MAX: usize = 512;
/// A library truncates a record of an audit extension to this length.
pub const RECORD_BYTES_MAX: usize = 16 << 10;
/// How long a session waits while the socket is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// An event, and the session in which it happened. The session's names come from the server, never from the text of a record.
#[derive(Serialize, Deserialize)]
pub struct Report {
    /// The user that the client has named.
    pub user: String,
    /// The database.
    pub database: String,
    /// The client's address.
    pub client: String,
    /// What happened.
    pub event: Event,
}

/// What happened. It is not `Debug`, because a statement may contain a password.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// A login has ended.
    Login {
        /// The authentication method, if one was chosen.
        method: String,
        /// Why it was refused.
        refusal: Option<String>,
    },
    /// A message of PostgreSQL's pgaudit extension.
    Pgaudit(String),
    /// A line of MariaDB's server_audit plugin.
    ServerAudit(String),
}

impl Report {
    /// Sends the report, or adds it to `lost_count`, which the server's sessions share and the next report carries.
    ///
    /// After a loss no session waits until a report has arrived again, so a frozen instance process delays the server only once.
    pub fn send(&self, socket: &Path, lost_count: &AtomicU64) {
        let carried_count = lost_count.swap(0, Ordering::Relaxed);
        if self.try_send(socket, carried_count).is_err() {
            lost_count.fetch_add(carried_count.saturating_add(1), Ordering::Relaxed);
        }
    }

    /// Returns the report, and the number of reports that were lost before it.
    pub fn decode(datagram: &[u8]) -> Option<(Report, u64)> {
        serde_json::from_slice(datagram).ok()
    }

    fn try_send(&self, path: &Path, lost_count: u64) -> io::Result<usize> {
        let (datagram, socket) = (serde_json::to_vec(&(self, lost_count))?, UnixDatagram::unbound()?);
        match lost_count {
            0 => socket.set_write_timeout(Some(SEND_TIMEOUT))?,
            _ => socket.set_nonblocking(true)?,
        }
        let began = Instant::now();
        loop {
            match socket.send_to(&datagram, path) {
                Err(error) if error.kind() == ErrorKind::Interrupted && began.elapsed() < SEND_TIMEOUT => {}
                sent => return sent,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_report_arrives_with_the_count_of_the_lost_ones() -> io::Result<()> {
        let path = std::env::temp_dir().join(format!("borealis-audit-report-{}", std::process::id()));
        let [user, database, client] = ["\0"; 3].map(|byte| byte.repeat(NAME_BYTES_MAX));
        let event = Event::Pgaudit("\0".repeat(RECORD_BYTES_MAX));
        let (report, lost_count) = (
            Report {
                user,
                database,
                client,
                event,
            },
            AtomicU64::new(0),
        );
        (0..3).for_each(|_| report.send(&path, &lost_count));
        let (socket, mut datagram) = (UnixDatagram::bind(&path)?, vec![0; DATAGRAM_BYTES_MAX]);
        socket.set_nonblocking(true)?;
        for expected in [3, 0] {
            report.send(&path, &lost_count);
            let length = socket.recv(&mut datagram)?;
            assert_eq!(
                Report::decode(&datagram[..length]).map(|(_, count)| count),
                Some(expected)
            );
        }
        std::fs::remove_file(path)
    }
}
