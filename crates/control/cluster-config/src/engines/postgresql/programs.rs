//! PostgreSQL's programs, and which versions of them Borealis knows.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use control_api::fail;

/// The versions of PostgreSQL whose records and pages Borealis knows.
const POSTGRESQL_MAJOR: u32 = 15;
const POSTGRESQL_MINOR_MIN: u32 = 16;

/// Refuses to begin without the programs of a PostgreSQL that Borealis knows.
pub(super) fn check(folder: &Path) -> Result<()> {
    let remedy = "apt-get install --no-install-recommends postgresql-15, or name its programs' folder in BOREALIS_POSTGRESQL_BIN";
    for program in ["postgres", "initdb", "psql"] {
        if !folder.join(program).exists() {
            fail!(InvalidConfiguration,
                "PostgreSQL 15 is not in {} ({program} is missing)",
                folder.display(); "{remedy}"
            );
        }
    }
    let output = Command::new(folder.join("postgres")).arg("--version").output();
    let output = output.with_context(|| format!("run {}", folder.join("postgres").display()))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    match version(&said) {
        Some((POSTGRESQL_MAJOR, minor)) if POSTGRESQL_MINOR_MIN <= minor => Ok(()),
        _ => fail!(Unsupported,
            "{} is {}, and Borealis works with PostgreSQL {POSTGRESQL_MAJOR}.{POSTGRESQL_MINOR_MIN} or a later \
             {POSTGRESQL_MAJOR}",
            folder.join("postgres").display(),
            if said.trim().is_empty() {
                "no PostgreSQL"
            } else {
                said.trim()
            }; "{remedy}"
        ),
    }
}

/// Major and minor version in the answer to `postgres --version`: `postgres (PostgreSQL) 15.20 (Debian …)`.
fn version(said: &str) -> Option<(u32, u32)> {
    let (major, minor) = said
        .strip_prefix("postgres (PostgreSQL) ")?
        .split_whitespace()
        .next()?
        .split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postgresql_says_its_version_with_or_without_a_packager() {
        assert_eq!(
            version("postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)\n"),
            Some((15, 20))
        );
        assert_eq!(version("postgres (PostgreSQL) 16.4\n"), Some((16, 4)));
        assert_eq!(version("postgres (PostgreSQL) 18beta1\n"), None);
        assert_eq!(version("some other program 15.20"), None);
        assert_eq!(version(""), None);
    }
}
