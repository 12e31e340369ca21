//! Periodic work on the writer: it restores the built-in procedures, ends grace periods, and applies the binlog retention period.

use std::io;
use std::path::Path;
use std::time::Duration;

use compute_innodb::binlog_settings::ON;
use compute_innodb::config::BINLOG_RETENTION;
use compute_innodb::maintenance::procedures::retention;
use compute_innodb::maintenance::{Session, live_options};
use compute_innodb::options::{plain_options, size};
use tokio::sync::Notify;

use super::{procedures, rotation};

const INTERVAL: Duration = Duration::from_secs(30);
/// MySQL's default of `binlog_expire_logs_seconds`.
const DEFAULT_RETENTION: Duration = Duration::from_secs(30 * 86_400);

/// A server has started.
pub(crate) static STARTED: Notify = Notify::const_new();

/// Looks after the servers of the instance with this folder, until it is dropped.
pub(crate) async fn run(folder: &Path) -> ! {
    let (mut pause, mut is_new) = (INTERVAL, false);
    loop {
        is_new |= tokio::select! {
            () = STARTED.notified() => true,
            () = rotation::CHANGED.notified() => false,
            () = tokio::time::sleep(std::mem::replace(&mut pause, INTERVAL)) => false,
        };
        let folder = folder.to_owned();
        let done = tokio::task::spawn_blocking(move || attend(&folder, is_new)).await;
        match done.map_err(io::Error::other).flatten() {
            Ok(due) => (pause, is_new) = (due.map_or(INTERVAL, |due| due.min(INTERVAL)), false),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
            Err(error) => tracing::info!(%error, "server.upkeep: it is tried again later"),
        }
    }
}

/// Returns the time until the next grace period ends.
fn attend(folder: &Path, is_new: bool) -> io::Result<Option<Duration>> {
    let session = Session::of(folder);
    if session.holds("@@innodb_read_only")? {
        return Ok(None);
    }
    let due = rotation::discard_expired(&session)?;
    if is_new {
        procedures::restore(&session);
    }
    apply_retention(
        &session,
        &String::from_iter(live_options::applied(folder)?.into_values()),
        is_new,
    )?;
    Ok(due)
}

/// A server starts without purging, because the stored period may be longer than the configured one.
fn apply_retention(session: &Session, options: &str, is_new: bool) -> io::Result<()> {
    let configured = |wanted: &str| {
        plain_options(options)
            .filter(|(name, _)| name == wanted)
            .last()
            .map(|(_, value)| value)
    };
    let [is_stored, hours] = retention();
    if session.holds(&is_stored)? {
        // Without `log_bin` in the settings, a binlog exists only for the readers.
        let default = configured("log_bin")
            .map_or(BINLOG_RETENTION, |_| DEFAULT_RETENTION)
            .as_secs();
        let seconds = configured("binlog_expire_logs_seconds")
            .and_then(|text| size(&text))
            .unwrap_or(default);
        session.run(&[&format!(
            "SET GLOBAL binlog_expire_logs_seconds = CAST(IFNULL(3600 * {hours}, {seconds}) AS UNSIGNED)"
        )])?;
    }
    if is_new && configured("binlog_expire_logs_auto_purge").is_none_or(|value| ON.contains(&value.as_str())) {
        session.run(&["SET GLOBAL binlog_expire_logs_auto_purge = ON"])?;
    }
    Ok(())
}
