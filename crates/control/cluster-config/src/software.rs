//! The versions of a host's engines and collation libraries.
//!
//! Indexes on text are sorted by glibc or ICU. An instance with other collation rules would return wrong rows, and a writer would
//! corrupt those indexes.

use std::io::ErrorKind;
use std::process::Command;

use anyhow::{Context, Result};
use control_api::engine::EngineName;
use serde::{Deserialize, Serialize};

/// What is installed on a host. A version is absent if the software is.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Software {
    /// Such as `15.20`.
    pub postgresql: Option<String>,
    /// Such as `10.11.19`.
    pub mariadb: Option<String>,
    /// Such as `2.36`.
    pub glibc: Option<String>,
    /// The major version of the ICU library that PostgreSQL links.
    pub icu: Option<String>,
}

impl Software {
    /// Runs this host's programs to learn their versions.
    pub fn installed(postgresql_bin: &std::path::Path) -> Result<Software> {
        let postgres = postgresql_bin.join("postgres");
        Ok(Software {
            postgresql: engine_version(EngineName::Postgresql, postgresql_bin)?,
            mariadb: engine_version(EngineName::Mariadb, postgresql_bin)?,
            glibc: version_after("glibc ", Command::new("/usr/bin/getconf").arg("GNU_LIBC_VERSION"))?,
            icu: version_after("libicui18n.so.", Command::new("/usr/bin/ldd").arg(&postgres))?,
        })
    }

    /// Why this host must not run an instance of a cluster that runs on the `other` one. Minor versions of the engine may differ,
    /// as they do during a rolling upgrade.
    pub fn incompatibility(&self, other: &Software, engine: EngineName) -> Option<String> {
        let series = |software: &Software| Some(software.engine(engine).as_ref()?.rsplit_once('.')?.0.to_owned());
        difference(engine.title(), &series(self), &series(other)).or_else(|| match engine {
            EngineName::Postgresql => difference("the collation library glibc", &self.glibc, &other.glibc)
                .or_else(|| difference("the collation library ICU", &self.icu, &other.icu)),
            // MariaDB has its own collations.
            EngineName::Mariadb => None,
        })
    }

    /// The same for a host that joins, whose minor version must be equal as well.
    pub fn mismatch(&self, other: &Software, engine: EngineName) -> Option<String> {
        difference(engine.title(), self.engine(engine), other.engine(engine))
            .or_else(|| self.incompatibility(other, engine))
    }

    fn engine(&self, engine: EngineName) -> &Option<String> {
        match engine {
            EngineName::Postgresql => &self.postgresql,
            EngineName::Mariadb => &self.mariadb,
        }
    }
}

/// The version of one engine, if it is installed.
pub fn engine_version(engine: EngineName, postgresql_bin: &std::path::Path) -> Result<Option<String>> {
    let (postgres, mariadbd) = (postgresql_bin.join("postgres"), compute_mariadb::programs::SERVER);
    match engine {
        EngineName::Postgresql => version_after("(PostgreSQL) ", Command::new(postgres).arg("--version")),
        EngineName::Mariadb => version_after("Ver ", Command::new(mariadbd).args(["--no-defaults", "--version"])),
    }
}

fn difference(title: &str, found: &Option<String>, expected: &Option<String>) -> Option<String> {
    match (found, expected) {
        (None, Some(expected)) => Some(format!("{title} version {expected} is not installed")),
        (Some(found), Some(expected)) if found != expected => {
            Some(format!("{title} has version {found} instead of {expected}"))
        }
        _ => None,
    }
}

/// The digits and dots that follow `marker` in a program's output.
fn version_after(marker: &str, command: &mut Command) -> Result<Option<String>> {
    let output = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        output => output.with_context(|| format!("run {}", command.get_program().display()))?,
    };
    let text = String::from_utf8_lossy(&output.stdout);
    let is_part = |letter: &char| letter.is_ascii_digit() || *letter == '.';
    Ok(text
        .split_once(marker)
        .map(|(_, rest)| rest.chars().take_while(is_part).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn software(postgresql: &str, glibc: &str, icu: &str) -> Software {
        let [postgresql, glibc, icu] = [postgresql, glibc, icu].map(|version| Some(version.to_owned()));
        Software {
            postgresql,
            mariadb: None,
            glibc,
            icu,
        }
    }

    #[test]
    fn only_the_minor_version_may_differ_and_only_among_members() {
        let (member, engine) = (software("15.20", "2.36", "72"), EngineName::Postgresql);
        let upgraded = software("15.21", "2.36", "72");
        assert_eq!(member.mismatch(&member, engine), None);
        assert_eq!(upgraded.incompatibility(&member, engine), None);
        assert_eq!(
            upgraded.mismatch(&member, engine).unwrap(),
            "PostgreSQL has version 15.21 instead of 15.20"
        );
        for (other, reason) in [
            (software("16.1", "2.36", "72"), "16 instead of 15"),
            (software("15.20", "2.41", "72"), "glibc"),
            (software("15.20", "2.36", "76"), "ICU"),
            (Software::default(), "not installed"),
        ] {
            assert!(other.incompatibility(&member, engine).unwrap().contains(reason));
            assert_eq!(other.mismatch(&member, EngineName::Mariadb), None);
        }
    }
}
