//! The versions of a host's engines and collation libraries.
//!
//! Indexes on text are sorted by glibc or ICU. An instance with other collation rules would return wrong rows, and a writer would
//! corrupt those indexes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::engine_name::{Major, Series};
use crate::installed;
use crate::layout::Layout;

/// What is installed on a host. A version is absent if the software is.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Software {
    /// The release of PostgreSQL 15, such as `15.20`.
    pub postgresql: Option<String>,
    /// Such as `10.11.19`.
    pub mariadb: Option<String>,
    /// Such as `2.36`.
    pub glibc: Option<String>,
    /// The major version of the ICU library that PostgreSQL 15 links.
    pub icu: Option<String>,
    /// The later major versions of PostgreSQL, by their numbers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub majors: BTreeMap<String, Server>,
}

/// One installed database server.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Server {
    version: Option<String>,
    icu: Option<String>,
}

impl Software {
    /// Runs this host's programs to learn their versions. A version of PostgreSQL counts only if the directory has its library.
    pub fn installed(home: &Layout) -> Result<Software> {
        let mut majors = BTreeMap::new();
        for (major, folder) in installed::postgresql_folders(home)? {
            if home.cluster_file().exists() && !installed::has_library(home, Series::Postgresql(major)) {
                continue;
            }
            let server = Server {
                version: postgresql_version(&folder)?,
                icu: version_after(
                    "libicui18n.so.",
                    Command::new("/usr/bin/ldd").arg(folder.join("postgres")),
                )?,
            };
            majors.insert(major.to_string(), server);
        }
        let oldest = majors.remove(&Major::V15.to_string()).unwrap_or_default();
        Ok(Software {
            postgresql: oldest.version,
            mariadb: engine_version(home, Series::Mariadb)?,
            glibc: version_after("glibc ", Command::new("/usr/bin/getconf").arg("GNU_LIBC_VERSION"))?,
            icu: oldest.icu,
            majors,
        })
    }

    /// Why this host must not run an instance of a cluster that runs on the `other` one. Minor versions of the engine may differ,
    /// as they do during a rolling upgrade.
    pub fn incompatibility(&self, other: &Software, series: Series) -> Option<String> {
        let (own, theirs) = (self.server(series), other.server(series));
        let major = |server: &Server| Some(server.version.as_ref()?.rsplit_once('.')?.0.to_owned());
        difference(series.engine().title(), &major(&own), &major(&theirs)).or_else(|| match series {
            Series::Postgresql(_) => difference("the collation library glibc", &self.glibc, &other.glibc)
                .or_else(|| difference("the collation library ICU", &own.icu, &theirs.icu)),
            // MariaDB has its own collations.
            Series::Mariadb => None,
        })
    }

    /// The same for a host that joins, whose minor version must be equal as well.
    pub fn mismatch(&self, other: &Software, series: Series) -> Option<String> {
        difference(
            series.engine().title(),
            &self.server(series).version,
            &other.server(series).version,
        )
        .or_else(|| self.incompatibility(other, series))
    }

    fn server(&self, series: Series) -> Server {
        let (version, icu) = match series {
            Series::Postgresql(Major::V15) => (self.postgresql.clone(), self.icu.clone()),
            Series::Postgresql(major) => return self.majors.get(&major.to_string()).cloned().unwrap_or_default(),
            Series::Mariadb => (self.mariadb.clone(), None),
        };
        Server { version, icu }
    }
}

/// The installed release of a series, if there is one.
pub fn engine_version(home: &Layout, series: Series) -> Result<Option<String>> {
    let mariadbd = compute_mariadb::programs::SERVER;
    match series {
        Series::Postgresql(major) => postgresql_version(&installed::postgresql_bin(home, major)),
        Series::Mariadb => version_after("Ver ", Command::new(mariadbd).args(["--no-defaults", "--version"])),
    }
}

fn postgresql_version(folder: &Path) -> Result<Option<String>> {
    version_after("(PostgreSQL) ", Command::new(folder.join("postgres")).arg("--version"))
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
            glibc,
            icu,
            ..Software::default()
        }
    }

    #[test]
    fn only_the_minor_version_may_differ_and_only_among_members() {
        let (member, engine) = (software("15.20", "2.36", "72"), Series::default());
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
            assert_eq!(other.mismatch(&member, Series::Mariadb), None);
        }
    }
}
