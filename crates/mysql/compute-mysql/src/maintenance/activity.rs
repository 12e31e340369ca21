//! What keeps MySQL from pausing.

use std::io;

use compute_innodb::maintenance::Session;
use compute_innodb::maintenance::activity::Work;
use innodb_messages::maintenance::MYSQL_USER;

const HAS_EVENTS: &str =
    "@@event_scheduler = 'ON' AND EXISTS (SELECT 1 FROM information_schema.events WHERE status = 'ENABLED')";
const HAS_SOURCE: &str =
    "EXISTS (SELECT 1 FROM performance_schema.replication_connection_status WHERE service_state <> 'OFF')";

pub(crate) fn work(session: &Session) -> io::Result<Work> {
    let threads = session.run(&["SELECT command, user FROM information_schema.processlist"])?;
    let threads = Vec::from_iter(threads.iter().filter_map(|thread| thread.split_once('\t')));
    let is_replica = |command: &str| command.starts_with("Binlog Dump");
    // A running event counts as a connection.
    let is_client = |(command, user): &(&str, &str)| {
        !is_replica(command) && ![MYSQL_USER, "system user", "event_scheduler"].contains(user)
    };
    Ok(Work {
        has_clients: threads.iter().any(is_client),
        has_replicas: threads.iter().any(|(command, _)| is_replica(command)),
        has_source: session.holds(HAS_SOURCE)?,
        has_events: session.holds(HAS_EVENTS)?,
        has_background_threads: threads.iter().any(|(_, user)| *user == "system user"),
    })
}
