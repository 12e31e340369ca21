//! Whose log a volume keeps.

use std::borrow::Cow;
use std::fmt;

use crate::page::PAGE_BYTES;

const NAME_BYTES_MAX: usize = 32;

/// Whether an engine may have pages of this size: a power of two from 4 to 64 KiB.
#[inline]
pub const fn is_page_size(bytes: usize) -> bool {
    bytes.is_power_of_two() && 4 << 10 <= bytes && bytes <= 64 << 10
}

/// A database engine in one major version, with one size of pages. A volume and each of its segments keep theirs for ever.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineId {
    name: Cow<'static, str>,
    major_version: u32,
    page_bytes: u32,
}

impl EngineId {
    /// Also the engine of all that was stored before formats named one.
    pub const POSTGRESQL_15: EngineId = EngineId {
        name: Cow::Borrowed("postgresql"),
        major_version: 15,
        page_bytes: PAGE_BYTES as u32,
    };

    /// With InnoDB's usual pages.
    pub const MARIADB_10_11: EngineId = EngineId {
        name: Cow::Borrowed("mariadb"),
        major_version: 1011,
        page_bytes: 16 << 10,
    };

    /// It has the log and the pages of 10.11, but other system tables.
    pub const MARIADB_11_8: EngineId = EngineId {
        name: Cow::Borrowed("mariadb"),
        major_version: 1108,
        page_bytes: 16 << 10,
    };

    /// With InnoDB's usual pages.
    pub const MYSQL_8_4: EngineId = EngineId {
        name: Cow::Borrowed("mysql"),
        major_version: 804,
        page_bytes: 16 << 10,
    };

    /// `None` unless the name is 1 to 32 lowercase letters, and the size [is one of pages](is_page_size).
    pub fn new(name: &str, major_version: u32, page_bytes: u32) -> Option<EngineId> {
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_lowercase());
        (is_name && is_page_size(page_bytes as usize)).then(|| EngineId {
            name: name.to_owned().into(),
            major_version,
            page_bytes,
        })
    }

    /// Such as `postgresql`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The part of the engine's version that its log and its pages depend on.
    pub fn major_version(&self) -> u32 {
        self.major_version
    }

    /// The size of each of its pages.
    pub fn page_bytes(&self) -> usize {
        self.page_bytes as usize
    }
}

impl fmt::Display for EngineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let page_kib = self.page_bytes >> 10;
        write!(f, "{} {} with pages of {page_kib} KiB", self.name, self.major_version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_names_and_real_page_sizes_make_an_engine() {
        assert_eq!(EngineId::new("postgresql", 15, 8192), Some(EngineId::POSTGRESQL_15));
        for (name, page_bytes) in [
            ("", 8192),
            ("a\nb", 8192),
            ("a", 0),
            ("a", 2048),
            ("a", 8193),
            ("a", 1 << 17),
        ] {
            assert_eq!(EngineId::new(name, 1, page_bytes), None, "{name} {page_bytes}");
        }
    }
}
