//! Settings that follow from PostgreSQL's build or from the volume, and without which the server would not start.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::settings::{self, LOGICAL_REPLICATION};

/// A lock takes this much of a prepared transaction's state: `TwoPhaseRecordOnDisk` and an aligned `TwoPhaseLockRecord` or
/// `TwoPhasePredicateRecord`.
const LOCK_RECORD_BYTES: usize = 32;

/// The default of `wal_compression`. Page images are most of the WAL of an index build, and compressing one costs less than sending
/// and writing it six times. Only `pglz` is part of every build.
pub(crate) fn wal_compression(postgresql_bin: &Path) -> &'static str {
    static METHOD: OnceLock<&str> = OnceLock::new();
    METHOD.get_or_init(|| compression_or_fallback(postgresql_bin, "lz4"))
}

fn compression_or_fallback(postgresql_bin: &Path, method: &'static str) -> &'static str {
    let options = ["--config-file=/dev/null", &format!("--wal-compression={method}")];
    let server = server_user::command(postgresql_bin.join("postgres"));
    match show(server, postgresql_bin, "wal_compression", &options) {
        Ok(_) => method,
        Err(error) => {
            tracing::info!(%error, "settings.default: wal_compression is pglz");
            "pglz"
        }
    }
}

/// The limits that are too low for these prepared transactions with the settings of the data directory, and the values they need.
/// PostgreSQL restores each such transaction with its locks before anybody can resolve it.
pub(crate) fn raised_limits(
    programs: settings::Programs<'_>,
    directory: &Path,
    data: &Path,
    state_bytes: &[usize],
) -> io::Result<Vec<(&'static str, usize)>> {
    limits_for(state_bytes, |name| {
        let server = settings::server(programs, directory);
        show(server, data, name, &[])?.parse().map_err(io::Error::other)
    })
}

/// PostgreSQL does not start with a logical slot and a lower `wal_level`, and nobody could then drop the slot.
pub(crate) fn switch_for_slots(
    programs: settings::Programs<'_>,
    directory: &Path,
    data: &Path,
) -> Option<(&'static str, usize)> {
    // Without the library, the setting is unknown unless a file has it.
    let value = show(settings::server(programs, directory), data, LOGICAL_REPLICATION, &[]).unwrap_or_default();
    let is_on = ["1", "on", "t", "true", "y", "yes"].contains(&value.to_ascii_lowercase().as_str());
    (!is_on).then_some((LOGICAL_REPLICATION, 1))
}

fn limits_for(
    state_bytes: &[usize],
    configured: impl Fn(&str) -> io::Result<usize>,
) -> io::Result<Vec<(&'static str, usize)>> {
    let mut raised = Vec::new();
    if state_bytes.is_empty() {
        return Ok(raised);
    }
    // The lock tables also have a share for each background process, which stays free for sessions.
    let shares_count = configured("max_connections")? + state_bytes.len();
    let locks_count = (state_bytes.iter().sum::<usize>() / LOCK_RECORD_BYTES).div_ceil(shares_count);
    for (name, needed) in [
        ("max_prepared_transactions", state_bytes.len()),
        ("max_locks_per_transaction", locks_count),
        ("max_pred_locks_per_transaction", locks_count),
    ] {
        if configured(name)? < needed {
            raised.push((name, needed));
        }
    }
    Ok(raised)
}

/// The value of a setting, from `postgres -C`.
fn show(mut server: Command, data: &Path, name: &str, options: &[&str]) -> io::Result<String> {
    let output = server
        .args(["-C", name, "-D"])
        .arg(data)
        .args(options)
        .stdin(Stdio::null())
        .output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compression_method_that_the_build_lacks_is_replaced() {
        let postgresql_bin = Path::new(stock_postgresql::bin());
        assert_eq!(compression_or_fallback(postgresql_bin, "off"), "off");
        assert_eq!(compression_or_fallback(postgresql_bin, "not_in_this_build"), "pglz");
    }

    #[test]
    fn only_limits_that_are_too_low_are_raised() {
        let raised = |state_bytes: &[usize]| {
            let configured = |name: &str| {
                Ok(match name {
                    "max_prepared_transactions" => 1,
                    "max_pred_locks_per_transaction" => 500,
                    _ => 19,
                })
            };
            limits_for(state_bytes, configured).unwrap()
        };
        assert_eq!(raised(&[]), []);
        assert_eq!(raised(&[200]), []);
        assert_eq!(raised(&[200, 200]), [("max_prepared_transactions", 2)]);
        assert_eq!(
            raised(&[2000 * LOCK_RECORD_BYTES]),
            [("max_locks_per_transaction", 100)]
        );
    }
}
