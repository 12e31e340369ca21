//! An engine together with its major version.

use std::fmt;

use control_api::engine::{EngineName, EngineVersion};
pub use mariadb_programs::Major as MariadbMajor;
pub use pg_programs::Major;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use units::EngineId;

/// The releases of an engine that share their formats, so that each can continue the work of another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Series {
    /// One major version of PostgreSQL.
    Postgresql(Major),
    /// One series of MariaDB.
    Mariadb(MariadbMajor),
    /// MySQL 8.4.
    Mysql,
}

impl Series {
    /// From the two fields of a record. See [`Series::stored`].
    pub fn new(engine: EngineName, major: Option<Series>) -> Series {
        major
            .filter(|series| series.engine() == engine)
            .unwrap_or(match engine {
                EngineName::Postgresql => Series::Postgresql(Major::V15),
                EngineName::Mariadb => Series::Mariadb(MariadbMajor::V10_11),
                EngineName::Mysql => Series::Mysql,
            })
    }

    /// Every series. Those of one engine are in ascending order.
    pub fn all() -> impl DoubleEndedIterator<Item = Series> {
        let postgresql = Major::ALL.map(Series::Postgresql);
        postgresql
            .into_iter()
            .chain(MariadbMajor::ALL.map(Series::Mariadb))
            .chain([Series::Mysql])
    }

    /// The series to which it can be upgraded, oldest first.
    pub fn later(self) -> impl Iterator<Item = Series> {
        Series::all().filter(move |other| other.engine() == self.engine() && self < *other)
    }

    /// The series of a volume or a backup, or `None` if this release does not know it.
    pub fn of_id(id: &EngineId) -> Option<Series> {
        Series::all().find(|series| series.id() == *id)
    }

    /// The series to which a version belongs, or `None` if this release does not know it.
    pub fn of_version(engine: EngineName, version: EngineVersion) -> Option<Series> {
        match engine {
            EngineName::Postgresql => Major::from_number(version.major).map(Series::Postgresql),
            _ => Series::all().find(|series| series.engine() == engine && series.version() == version),
        }
    }

    /// Its engine.
    pub fn engine(self) -> EngineName {
        match self {
            Series::Postgresql(_) => EngineName::Postgresql,
            Series::Mariadb(_) => EngineName::Mariadb,
            Series::Mysql => EngineName::Mysql,
        }
    }

    /// The value of a record's field `major`. Records omit the first series of each engine, so that earlier releases still read them.
    pub fn stored(self) -> Option<Series> {
        Some(self).filter(|series| *series != Series::new(self.engine(), None))
    }

    /// The version of PostgreSQL in the configuration of an instance, which the instances of other engines ignore.
    pub fn postgresql_major(self) -> Major {
        match self {
            Series::Postgresql(major) => major,
            _ => Major::V15,
        }
    }

    /// The series of MariaDB, or else the one that this host prefers.
    pub fn mariadb_major(self) -> MariadbMajor {
        match self {
            Series::Mariadb(major) => major,
            _ => MariadbMajor::preferred(),
        }
    }

    /// Such as `17` or `10.11`.
    pub fn version(self) -> EngineVersion {
        let (major, minor) = match self {
            Series::Postgresql(major) => (major.number(), None),
            Series::Mariadb(major) => (major.numbers().0, Some(major.numbers().1)),
            Series::Mysql => (8, Some(4)),
        };
        EngineVersion { major, minor }
    }

    /// The format of its log and pages.
    pub fn id(self) -> EngineId {
        match self {
            Series::Postgresql(major) => major.engine_id(),
            Series::Mariadb(major) => major.engine_id(),
            Series::Mysql => EngineId::MYSQL_8_4,
        }
    }
}

/// The series of a record that names neither an engine nor a version.
impl Default for Series {
    fn default() -> Series {
        Series::new(EngineName::Postgresql, None)
    }
}

impl fmt::Display for Series {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.engine().title(), self.version())
    }
}

/// A series is stored as the major version of its [`EngineId`], which no two have in common.
impl Serialize for Series {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(self.id().major_version())
    }
}

/// Refuses a version that only a later release knows.
impl<'de> Deserialize<'de> for Series {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Series, D::Error> {
        let number = u32::deserialize(deserializer)?;
        let unknown = || {
            D::Error::custom(format!(
                "this release of Borealis does not support the major version {number}"
            ))
        };
        (Series::all().find(|series| series.id().major_version() == number)).ok_or_else(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_series_and_omit_the_first_of_each_engine() {
        let stored = Vec::from_iter(Series::all().map(|series| serde_json::to_string(&series.stored()).unwrap()));
        assert_eq!(stored, ["null", "16", "17", "18", "null", "1108", "null"]);
        for (series, text) in Series::all().zip(stored) {
            assert_eq!(
                Series::new(series.engine(), serde_json::from_str(&text).unwrap()),
                series
            );
        }
    }
}
