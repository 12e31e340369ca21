//! Whether a server can pause. It does so only without connections, and so has nothing to hold.

use std::io;
use std::time::Instant;

use compute::activity::{Activity, Hold, Inspection, Inspector};
use compute::status::Role;

use super::Session;

/// Local sessions do not count here.
const BYTES_RECEIVED: &str = "SHOW GLOBAL STATUS LIKE 'Bytes_received'";
const MEMORY_TABLES: &str = "SELECT HEX(table_schema), HEX(table_name) FROM information_schema.tables \
                             WHERE table_schema NOT IN ('information_schema', 'performance_schema', 'sys') AND engine = 'MEMORY'";

/// What a server is doing.
pub struct Work {
    /// It has connections other than those of replicas.
    pub has_clients: bool,
    /// It has those.
    pub has_replicas: bool,
    /// It replicates from another server.
    pub has_source: bool,
    /// It will run an event.
    pub has_events: bool,
    /// A replica's threads exist even while it cannot reach its source, and an event may still run after it was disabled.
    pub has_background_threads: bool,
}

/// Looks at the servers of one instance.
pub struct ServerInspector {
    session: Session,
    work: fn(&Session) -> io::Result<Work>,
    /// A reader replicates from its own instance process, runs no events, and has no rows in MEMORY tables.
    is_writer: bool,
    bytes_received: u64,
    /// When that counter was last found changed.
    active_at: Instant,
    /// Finding this out reads the definition of every table, so it is remembered while nothing can change it.
    has_memory_rows: Option<bool>,
}

impl ServerInspector {
    /// `work` asks the server in its own way.
    pub fn new(session: Session, role: Role, work: fn(&Session) -> io::Result<Work>) -> ServerInspector {
        ServerInspector {
            work,
            session,
            is_writer: role == Role::Writer,
            bytes_received: 0,
            active_at: Instant::now(),
            has_memory_rows: None,
        }
    }

    fn find_memory_rows(&self) -> io::Result<bool> {
        for row in self.session.run(&[MEMORY_TABLES])? {
            let (schema, table) = row.split_once('\t').ok_or(io::ErrorKind::InvalidData)?;
            let has_rows = format!(
                "EXISTS (SELECT 1 FROM information_schema.tables \
                 WHERE table_schema = _utf8mb3 x'{schema}' AND table_name = _utf8mb3 x'{table}' AND table_rows <> 0)"
            );
            if self.session.holds(&has_rows)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Inspector for ServerInspector {
    fn inspect(&mut self, _: Inspection) -> io::Result<(Activity, Option<Hold>)> {
        let work = (self.work)(&self.session)?;
        let conditions = [
            (work.has_clients, "open connections"),
            (work.has_replicas, "replication (connected replicas)"),
            (self.is_writer && work.has_source, "replication (from another server)"),
            (work.has_events, "scheduled jobs (events)"),
        ];
        let mut obstacles = Vec::from_iter(
            conditions
                .iter()
                .filter(|(holds, _)| *holds)
                .map(|(_, text)| text.to_string()),
        );
        if self.is_writer && obstacles.is_empty() && work.has_background_threads {
            obstacles.push("running events or replication threads".to_owned());
        }
        let bytes_before = std::mem::replace(
            &mut self.bytes_received,
            status(&self.session.run(&[BYTES_RECEIVED])?, "Bytes_received")?,
        );
        if bytes_before != self.bytes_received {
            self.active_at = Instant::now();
        }
        self.has_memory_rows = match self.has_memory_rows {
            _ if bytes_before != self.bytes_received || !obstacles.is_empty() => None,
            None => Some(self.is_writer && self.find_memory_rows()?),
            known => known,
        };
        if self.has_memory_rows == Some(true) {
            obstacles.push("MEMORY tables with rows".to_owned());
        }
        let idle_for = self.active_at.elapsed();
        Ok((Activity { idle_for, obstacles }, None))
    }
}

/// The number in one of the rows of `SHOW STATUS`.
pub fn status(rows: &[String], name: &str) -> io::Result<u64> {
    let value = rows.iter().find_map(|row| row.strip_prefix(name)?.trim().parse().ok());
    value.ok_or_else(|| io::Error::other(format!("the server does not report {name}")))
}
