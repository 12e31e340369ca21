//! MariaDB's programs, where Debian has them, and which versions of them Borealis knows.

use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

/// The server.
pub const SERVER: &str = "/usr/sbin/mariadbd";
/// The client.
pub const CLIENT: &str = "/usr/bin/mariadb";
/// It reads settings files as the server does.
pub(crate) const SETTINGS_READER: &str = "/usr/bin/my_print_defaults";
/// The folder of the statements that make the system tables.
pub(crate) const STATEMENTS: &str = "/usr/share/mysql";

/// With `1` in this variable, any release of the series is taken without a self-test.
pub const UNTESTED: &str = "BOREALIS_UNTESTED_MARIADB";
/// The release that the project's own tests have run on. The library depends on InnoDB's internals, so others need a self-test.
pub const TESTED: &str = "10.11.19";
const SERIES: &str = "10.11.";

/// Runs [`check`] before a start, unless the server's file is the one that was `checked`. An update within the series does not keep a
/// running cluster from starting again; another series would change its data for good.
pub(crate) fn check_series(checked: &Cell<Option<SystemTime>>) -> Result<(), String> {
    let changed = std::fs::metadata(SERVER).and_then(|file| file.modified()).ok();
    if changed.is_none() || changed != checked.get() {
        check().map_err(|error| error.replace("\nhint: ", ";"))?;
    }
    checked.set(changed);
    Ok(())
}

/// Refuses to begin without the programs of the supported series. The error ends with a hint.
pub fn check() -> Result<(), String> {
    if let Some(missing) = [SERVER, CLIENT, SETTINGS_READER]
        .iter()
        .find(|program| !Path::new(program).exists())
    {
        return Err(format!(
            "MariaDB is not installed ({missing} is missing)\nhint:  apt-get install --no-install-recommends mariadb-server-core \
             mariadb-client-core; they start no service"
        ));
    }
    let output = Command::new(SERVER).args(["--no-defaults", "--version"]).output();
    let output = output.map_err(|error| format!("run {SERVER}: {error}"))?;
    check_version(&String::from_utf8_lossy(&output.stdout))
}

/// `said` is such as `mariadbd  Ver 10.11.19-MariaDB-0+deb12u1 for …`.
fn check_version(said: &str) -> Result<(), String> {
    let version = said
        .split_once("Ver ")
        .and_then(|(_, rest)| rest.split_once("-MariaDB"));
    match version.map(|(version, _)| version) {
        Some(version) if version.starts_with(SERIES) => Ok(()),
        _ => Err(format!(
            "{SERVER} is no MariaDB {SERIES}x, whose log Borealis reads: it says {:?}\nhint:  install MariaDB {TESTED}, as Debian 12 has it",
            said.trim()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_series_is_refused() {
        let check = |version: &str| check_version(&format!("mariadbd  Ver {version}-0+deb12u1 for debian"));
        assert_eq!(check("10.11.1-MariaDB"), Ok(()));
        for other in ["11.4.2-MariaDB", "10.110.1-MariaDB", "8.0.36"] {
            assert!(check(other).unwrap_err().contains("no MariaDB 10.11.x"));
        }
    }
}
