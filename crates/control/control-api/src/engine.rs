//! The database engines.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A database engine. A cluster keeps the one that it was created with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineName {
    /// PostgreSQL.
    #[default]
    Postgresql,
    /// MariaDB.
    Mariadb,
}

impl EngineName {
    /// Every engine.
    pub const ALL: [EngineName; 2] = [EngineName::Postgresql, EngineName::Mariadb];

    /// The name that its makers use.
    pub const fn title(self) -> &'static str {
        match self {
            EngineName::Postgresql => "PostgreSQL",
            EngineName::Mariadb => "MariaDB",
        }
    }

    /// The account that every cluster has, and whose password Borealis stores.
    pub const fn administrator(self) -> &'static str {
        match self {
            EngineName::Postgresql => "postgres",
            EngineName::Mariadb => "admin",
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
            "mariadb" | "mysql" => Ok(EngineName::Mariadb),
            _ => Err("the engines are postgresql and mariadb"),
        }
    }
}
