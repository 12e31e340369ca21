//! The versions of a host's engines and collation libraries.
//!
//! Indexes on text are sorted by glibc or ICU. An instance with other collation rules would return wrong rows, and a writer would
//! corrupt those indexes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::engine_name::{Major, MariadbMajor, Series};

/// What is installed on a host. A version is absent if the software is.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Software {
    /// The release of PostgreSQL 15, such as `15.20`.
    pub postgresql: Option<String>,
    /// The release of MariaDB 10.11, such as `10.11.19`.
    pub mariadb: Option<String>,
    /// Such as `2.36`.
    pub glibc: Option<String>,
    /// The major version of the ICU library that PostgreSQL 15 links.
    pub icu: Option<String>,
    /// All other series, by their versions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub majors: BTreeMap<String, Server>,
}

/// One installed database server.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Server {
    /// Such as `17.10`.
    pub version: Option<String>,
    /// The major version of the ICU library that it links.
    pub icu: Option<String>,
}

impl Software {
    /// Why this host must not run an instance of a cluster that runs on the `other` one. Minor versions of the engine may differ,
    /// as they do during a rolling upgrade.
    pub fn incompatibility(&self, other: &Software, series: Series) -> Option<String> {
        let (own, theirs) = (self.server(series), other.server(series));
        let major = |server: &Server| Some(server.version.as_ref()?.rsplit_once('.')?.0.to_owned());
        difference(series.engine().title(), &major(&own), &major(&theirs)).or_else(|| match series {
            Series::Postgresql(_) => difference("the collation library glibc", &self.glibc, &other.glibc)
                .or_else(|| difference("the collation library ICU", &own.icu, &theirs.icu)),
            // The others have their own collations.
            _ => None,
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
            Series::Mariadb(MariadbMajor::V10_11) => (self.mariadb.clone(), None),
            later => {
                return self
                    .majors
                    .get(&later.version().to_string())
                    .cloned()
                    .unwrap_or_default();
            }
        };
        Server { version, icu }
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
            assert_eq!(other.mismatch(&member, Series::Mariadb(MariadbMajor::V10_11)), None);
        }
    }
}
