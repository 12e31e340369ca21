//! Answers requests for a sample, from the process list and the status variables.
//!
//! Its SQL runs in a local session, which has no account or connection slot.

use std::io;
use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};

use innodb_messages::maintenance::MYSQL_USER;
use load_sample::{CPU, Counters, Dialect, STORAGE_READ, Sample, Session, normalize};

use crate::accounting::{QUERIES, READING};
use crate::calls;
use crate::instance::locked;
use crate::maintenance;
use crate::server::{Row, server};

/// Unlike `information_schema.processlist`, this statement creates no temporary table on disk.
const PROCESSES: &str = "SHOW FULL PROCESSLIST";
/// The condition keeps hundreds of wide rows out of a temporary table.
const STATUS: &str = "SHOW GLOBAL STATUS WHERE variable_name IN ( \
    'Aborted_clients', 'Aborted_connects', 'Com_delete', 'Com_delete_multi', 'Com_insert', 'Com_insert_select', \
    'Com_select', 'Com_update', 'Com_update_multi', 'Com_commit', 'Com_rollback', \
    'Innodb_buffer_pool_read_requests', 'Innodb_buffer_pool_reads', 'Innodb_deadlocks', \
    'Innodb_history_list_length', 'Innodb_row_lock_current_waits', 'Innodb_row_lock_time', 'Questions', \
    'Threads_connected', 'Uptime')";
const LOCK_WAITS: &str = "SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'";
/// For how long the counters of a server that runs no statements are reused.
const IDLE_REFRESH: Duration = Duration::from_secs(10);

/// The counters at a time when no session was active.
struct Idle {
    since: Instant,
    query_id: i64,
    counters: Counters,
}

/// Answers each connection with a sample. It needs a thread that is not the server's.
pub(crate) fn serve(listener: &UnixListener) {
    let mut idle = None;
    let answer = |stream| sample(&mut idle)?.send(stream);
    local_requests::blocking::serve(listener, answer, |error| {
        if maintenance::is_open() {
            calls::complain(format_args!("a load sample was not delivered: {error}"));
        }
    });
}

fn sample(idle: &mut Option<Idle>) -> io::Result<Sample> {
    let (query_id, own) = (server().query_id(), server().statements());
    idle.take_if(|idle| idle.query_id != query_id || IDLE_REFRESH <= idle.since.elapsed());
    if let Some(Idle {
        since, mut counters, ..
    }) = *idle
    {
        counters.uptime_seconds += since.elapsed().as_secs();
        return Ok(Sample::new(Vec::new(), QUERIES.drain(), counters));
    }
    let reading = locked(&READING).clone();
    let statements = [&[own.sampling_settings, PROCESSES, STATUS], own.further_counters].concat();
    let rows = maintenance::rows(statements.iter().map(|statement| statement.as_bytes()))?;
    let mut blocked = Vec::new();
    if Some(0) < status(&rows, "Innodb_row_lock_current_waits") {
        blocked = maintenance::rows([own.sampling_settings, LOCK_WAITS].map(str::as_bytes))?.concat();
    }
    let sessions = Vec::from_iter(rows.iter().filter_map(|row| session(row, &reading, &blocked)));
    let counters = counters(&rows);
    *idle = sessions.is_empty().then(|| Idle {
        since: Instant::now(),
        query_id: query_id + statements.len() as i64,
        counters,
    });
    Ok(Sample::new(sessions, QUERIES.drain(), counters))
}

/// The session in a row of the process list, if it is active.
fn session(row: &Row, reading: &[u64], blocked: &[String]) -> Option<Session> {
    let [id, user, host, database, _command, _time, state, statement, ..] = row.as_slice() else {
        return None;
    };
    // MySQL lists local sessions, too.
    if statement == "NULL" || user == MYSQL_USER {
        return None;
    }
    let wait = match state.as_str() {
        _ if reading.contains(&id.parse().ok()?) => STORAGE_READ.to_owned(),
        _ if blocked.contains(id) => "Lock:Row".to_owned(),
        "Commit" | "waiting for handler commit" => "IO:XactSync".to_owned(),
        "User sleep" => "Timeout:Sleep".to_owned(),
        "Writing to net" | "Sending to client" => "Client:ClientWrite".to_owned(),
        "Reading from net" | "Receiving from client" => "Client:ClientRead".to_owned(),
        state if state.ends_with(" lock") => format!("Lock:{}", state.trim_start_matches("Waiting for ")),
        state if state.starts_with("Waiting ") => format!("IPC:{state}"),
        _ => CPU.to_owned(),
    };
    Some(Session {
        wait,
        query: normalize(statement.as_bytes(), Dialect::Mariadb),
        user: user.clone(),
        host: host
            .rsplit_once(':')
            .map_or(host.as_str(), |(address, _port)| address)
            .to_owned(),
        database: if database == "NULL" {
            String::new()
        } else {
            database.clone()
        },
        application: String::new(),
    })
}

fn status(rows: &[Row], name: &str) -> Option<u64> {
    rows.iter().find_map(|row| match row.as_slice() {
        [own, value] if own == name => value.parse().ok(),
        _ => None,
    })
}

fn counters(rows: &[Row]) -> Counters {
    let value = |name| status(rows, name).unwrap_or(0);
    let buffer_misses = value("Innodb_buffer_pool_reads");
    Counters {
        connections: value("Threads_connected").saturating_sub(value("Local_sessions")),
        uptime_seconds: value("Uptime"),
        queries: value("Questions"),
        commits: value("Com_commit"),
        rollbacks: value("Com_rollback"),
        deadlocks: value("Innodb_deadlocks"),
        buffer_hits: value("Innodb_buffer_pool_read_requests").saturating_sub(buffer_misses),
        buffer_misses,
        history_list_length: status(rows, "Innodb_history_list_length"),
        login_failures: status(rows, "Aborted_connects"),
        aborted_clients: status(rows, "Aborted_clients"),
        selects: status(rows, "Com_select"),
        inserts: Some(value("Com_insert") + value("Com_insert_select")),
        updates: Some(value("Com_update") + value("Com_update_multi")),
        deletes: Some(value("Com_delete") + value("Com_delete_multi")),
        row_lock_ms: status(rows, "Innodb_row_lock_time"),
        ..Counters::default()
    }
}
