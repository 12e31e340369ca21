//! Whether MariaDB can pause. No session survives its server, so it pauses only without connections, and has nothing to hold.

use std::io;
use std::time::Instant;

use compute::activity::{Activity, Hold, Inspection, Inspector};
use compute::status::Role;

use super::session::Session;

/// Local sessions, such as this one and the load sampler's, count in none of these.
const STATUS: &str = "SHOW GLOBAL STATUS WHERE variable_name IN ('Bytes_received', 'Threads_connected', 'Slaves_connected', 'Slaves_running')";
const HAS_SCHEDULER: &str = "@@event_scheduler = 'ON'";
const HAS_EVENTS: &str = "EXISTS (SELECT 1 FROM mysql.event WHERE status = 'ENABLED')";
const MEMORY_TABLES: &str = "SELECT HEX(table_schema), HEX(table_name) FROM information_schema.tables \
                             WHERE table_schema NOT IN ('information_schema', 'performance_schema', 'sys') AND engine = 'MEMORY'";

pub(crate) struct ServerInspector {
    session: Session,
    /// A reader replicates from its own instance process, runs no events, and has no rows in MEMORY tables.
    is_writer: bool,
    bytes_received: u64,
    /// When that counter was last found changed.
    active_at: Instant,
    /// Finding this out reads the definition of every table, so it is remembered while nothing can change it.
    has_memory_rows: Option<bool>,
}

impl ServerInspector {
    pub(crate) fn new(session: Session, role: Role) -> ServerInspector {
        ServerInspector {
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

    /// A replica's threads exist even while it cannot reach its source, and an event may still run after it was disabled.
    fn has_background_threads(&self) -> io::Result<bool> {
        let threads = self.session.run(&["SHOW PROCESSLIST"])?;
        let mut commands = threads.iter().filter_map(|thread| thread.split('\t').nth(4));
        Ok(commands.any(|command| command == "Connect" || command.starts_with("Slave_")))
    }
}

impl Inspector for ServerInspector {
    fn inspect(&mut self, _: Inspection) -> io::Result<(Activity, Option<Hold>)> {
        let rows = self.session.run(&[STATUS])?;
        let status = |name: &str| {
            let value = rows
                .iter()
                .find_map(|row| row.strip_prefix(name)?.trim().parse::<u64>().ok());
            value.ok_or_else(|| io::Error::other(format!("MariaDB does not report {name}")))
        };
        let replicas_count = status("Slaves_connected")?;
        let conditions = [
            (replicas_count < status("Threads_connected")?, "open connections"),
            (0 < replicas_count, "replication (connected replicas)"),
            (
                self.is_writer && 0 < status("Slaves_running")?,
                "replication (from another server)",
            ),
            (
                self.session.holds(HAS_SCHEDULER)? && self.session.holds(HAS_EVENTS)?,
                "scheduled jobs (events)",
            ),
        ];
        let mut obstacles = Vec::from_iter(
            conditions
                .iter()
                .filter(|(holds, _)| *holds)
                .map(|(_, text)| text.to_string()),
        );
        if self.is_writer && obstacles.is_empty() && self.has_background_threads()? {
            obstacles.push("running events or replication threads".to_owned());
        }
        let bytes_before = std::mem::replace(&mut self.bytes_received, status("Bytes_received")?);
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
