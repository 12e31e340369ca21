//! An engine together with its major version.

use std::fmt;

use control_api::engine::{EngineName, EngineVersion};
pub use pg_programs::Major;
use units::EngineId;

/// The releases of an engine that share their formats, so that each can continue the work of another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Series {
    /// One major version of PostgreSQL.
    Postgresql(Major),
    /// MariaDB 10.11.
    Mariadb,
}

impl Series {
    /// From the two fields of a record. The major version means nothing for MariaDB.
    pub fn new(engine: EngineName, major: Major) -> Series {
        match engine {
            EngineName::Postgresql => Series::Postgresql(major),
            EngineName::Mariadb => Series::Mariadb,
        }
    }

    /// Every series. Those of one engine are in ascending order.
    pub fn all() -> impl DoubleEndedIterator<Item = Series> {
        Major::ALL.map(Series::Postgresql).into_iter().chain([Series::Mariadb])
    }

    /// The series to which it can be upgraded, oldest first.
    pub fn later(self) -> impl Iterator<Item = Series> {
        Series::all().filter(move |other| other.engine() == self.engine() && self.major() < other.major())
    }

    /// The series of a volume or a backup, or `None` if this release does not know it.
    pub fn of_id(id: &EngineId) -> Option<Series> {
        Series::all().find(|series| series.id() == *id)
    }

    /// The series to which a version belongs, or `None` if this release does not know it.
    pub fn of_version(engine: EngineName, version: EngineVersion) -> Option<Series> {
        match engine {
            EngineName::Postgresql => Major::from_number(version.major).map(Series::Postgresql),
            EngineName::Mariadb => Some(Series::Mariadb).filter(|series| series.version() == version),
        }
    }

    /// Its engine.
    pub fn engine(self) -> EngineName {
        match self {
            Series::Postgresql(_) => EngineName::Postgresql,
            Series::Mariadb => EngineName::Mariadb,
        }
    }

    /// The value of a record's field `major`. For MariaDB it is the one that is not stored.
    pub fn major(self) -> Major {
        match self {
            Series::Postgresql(major) => major,
            Series::Mariadb => stored_major::implied(),
        }
    }

    /// Such as `17` or `10.11`.
    pub fn version(self) -> EngineVersion {
        let (major, minor) = match self {
            Series::Postgresql(major) => (major.number(), None),
            Series::Mariadb => (10, Some(11)),
        };
        EngineVersion { major, minor }
    }

    /// The format of its log and pages.
    pub fn id(self) -> EngineId {
        match self {
            Series::Postgresql(major) => major.engine_id(),
            Series::Mariadb => EngineId::MARIADB_10_11,
        }
    }
}

/// The series of a record that names neither an engine nor a version.
impl Default for Series {
    fn default() -> Series {
        Series::Postgresql(stored_major::implied())
    }
}

impl fmt::Display for Series {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.engine().title(), self.version())
    }
}

/// Stores a major version as its number. Records omit 15, so that earlier releases still read them.
pub mod stored_major {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Major;

    /// The version of a record without one.
    pub fn implied() -> Major {
        Major::V15
    }

    /// Whether a record omits it.
    pub fn is_implied(major: &Major) -> bool {
        *major == implied()
    }

    /// Writes the number.
    pub fn serialize<S: Serializer>(major: &Major, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(major.number())
    }

    /// Refuses a version that only a later release knows.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Major, D::Error> {
        let number = u32::deserialize(deserializer)?;
        let unknown = || Error::custom(format!("this release of Borealis does not support PostgreSQL {number}"));
        Major::from_number(number).ok_or_else(unknown)
    }
}
