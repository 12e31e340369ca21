//! What keeps MariaDB from pausing.

use std::io;

use compute_innodb::maintenance::Session;
use compute_innodb::maintenance::activity::{Work, status};

/// Local sessions, such as this one and the load sampler's, count in none of these.
const STATUS: &str =
    "SHOW GLOBAL STATUS WHERE variable_name IN ('Threads_connected', 'Slaves_connected', 'Slaves_running')";
const HAS_SCHEDULER: &str = "@@event_scheduler = 'ON'";
const HAS_EVENTS: &str = "EXISTS (SELECT 1 FROM mysql.event WHERE status = 'ENABLED')";

pub(crate) fn work(session: &Session) -> io::Result<Work> {
    let (rows, threads) = (session.run(&[STATUS])?, session.run(&["SHOW PROCESSLIST"])?);
    let replicas_count = status(&rows, "Slaves_connected")?;
    let mut commands = threads.iter().filter_map(|thread| thread.split('\t').nth(4));
    Ok(Work {
        has_clients: replicas_count < status(&rows, "Threads_connected")?,
        has_replicas: 0 < replicas_count,
        has_source: 0 < status(&rows, "Slaves_running")?,
        has_events: session.holds(HAS_SCHEDULER)? && session.holds(HAS_EVENTS)?,
        has_background_threads: commands.any(|command| command == "Connect" || command.starts_with("Slave_")),
    })
}
