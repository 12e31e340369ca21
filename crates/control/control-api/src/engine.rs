//! The database engines.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The versions of MySQL are lower.
const FIRST_MARIADB_MAJOR: u32 = 10;

/// A database engine. A cluster keeps the one that it was created with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineName {
    /// PostgreSQL.
    #[default]
    Postgresql,
    /// MariaDB.
    Mariadb,
    /// MySQL.
    Mysql,
}

/// The protocol and the SQL that the clients of an engine speak.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// That of PostgreSQL.
    Postgresql,
    /// That of MySQL and MariaDB.
    Mysql,
}

impl EngineName {
    /// Every engine.
    pub const ALL: [EngineName; 3] = [EngineName::Postgresql, EngineName::Mariadb, EngineName::Mysql];

    /// What its clients speak.
    pub const fn dialect(self) -> Dialect {
        match self {
            EngineName::Postgresql => Dialect::Postgresql,
            EngineName::Mariadb | EngineName::Mysql => Dialect::Mysql,
        }
    }

    /// The engine that a person means by this name and version. Without a version, `mysql` means the `usual` one of both.
    pub fn meant_with(self, version: Option<EngineVersion>, usual: EngineName) -> EngineName {
        match (self, version) {
            (EngineName::Mysql, None) => usual,
            (EngineName::Mysql, Some(version)) if FIRST_MARIADB_MAJOR <= version.major => EngineName::Mariadb,
            (named, _) => named,
        }
    }

    /// The name that its makers use.
    pub const fn title(self) -> &'static str {
        match self {
            EngineName::Postgresql => "PostgreSQL",
            EngineName::Mariadb => "MariaDB",
            EngineName::Mysql => "MySQL",
        }
    }

    /// The account that every cluster has, and whose password Borealis stores.
    pub const fn administrator(self) -> &'static str {
        match self.dialect() {
            Dialect::Postgresql => "postgres",
            Dialect::Mysql => "admin",
        }
    }

    /// Whether it is the default, which stored files do not name.
    pub fn is_usual(&self) -> bool {
        *self == EngineName::default()
    }
}

impl FromStr for EngineName {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<EngineName, &'static str> {
        match name.to_ascii_lowercase().as_str() {
            "postgresql" | "postgres" => Ok(EngineName::Postgresql),
            "mariadb" => Ok(EngineName::Mariadb),
            "mysql" => Ok(EngineName::Mysql),
            _ => Err("the engines are postgresql, mariadb and mysql"),
        }
    }
}

/// A version of an engine, such as `17`. In a request, `17.10` asks for that release of 17 or a later one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EngineVersion {
    /// The number before the dot.
    pub major: u32,
    /// The number after it.
    pub minor: Option<u32>,
}

impl FromStr for EngineVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<EngineVersion, &'static str> {
        let number = |part: &str| {
            let number = part.parse().ok().filter(|_| !part.starts_with('+'));
            number.ok_or("a version has the form 17 or 17.10")
        };
        let (major, minor) = text
            .split_once('.')
            .map_or((text, None), |(major, minor)| (major, Some(minor)));
        Ok(EngineVersion {
            major: number(major)?,
            minor: minor.map(number).transpose()?,
        })
    }
}

impl fmt::Display for EngineVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.major)?;
        self.minor.map_or(Ok(()), |minor| write!(formatter, ".{minor}"))
    }
}

impl TryFrom<String> for EngineVersion {
    type Error = &'static str;

    fn try_from(text: String) -> Result<EngineVersion, &'static str> {
        text.parse()
    }
}

impl From<EngineVersion> for String {
    fn from(version: EngineVersion) -> String {
        version.to_string()
    }
}
