//! The major versions of PostgreSQL that Borealis runs.
//!
//! Each crate that depends on the version keeps the differences in its own module `version`.

use std::fmt;

use units::{EngineId, PAGE_BYTES};

/// A major version. Later versions compare as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Major {
    /// Also the version of everything that was stored without one.
    V15 = 15,
    /// PostgreSQL 16.
    V16 = 16,
    /// PostgreSQL 17.
    V17 = 17,
    /// PostgreSQL 18.
    V18 = 18,
}

impl Major {
    /// All versions, oldest first.
    pub const ALL: [Major; 4] = [Major::V15, Major::V16, Major::V17, Major::V18];

    /// `None` if Borealis does not run that version.
    #[inline]
    pub fn from_number(number: u32) -> Option<Major> {
        Major::ALL.into_iter().find(|major| major.number() == number)
    }

    /// The version of a volume, or `None` if it belongs to another engine.
    pub fn of_engine(id: &EngineId) -> Option<Major> {
        Major::ALL.into_iter().find(|major| major.engine_id() == *id)
    }

    /// Such as 17.
    #[inline]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// The name under which volumes and backups record this version.
    pub fn engine_id(self) -> EngineId {
        EngineId::new("postgresql", self.number(), PAGE_BYTES as u32).expect("a valid name and page size")
    }
}

impl fmt::Display for Major {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_of_earlier_releases_have_version_15() {
        assert_eq!(Major::of_engine(&EngineId::POSTGRESQL_15), Some(Major::V15));
        assert_eq!(Major::of_engine(&EngineId::MARIADB_10_11), None);
    }
}
