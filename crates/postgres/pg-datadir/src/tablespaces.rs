//! Where the files of relations stand in a data directory.
//!
//! A tablespace is a directory of the data directory (`pg_tblspc/OID`, "in place"), wherever its creator wanted it: what has
//! to last is in the volume, and the files can be thrown away like all others. Two writers, one of them fenced, never meet
//! in one directory.

use std::collections::BTreeSet;

use pg_wal::Major;
use units::{PageKey, RelationKey, fork};

use crate::import::{BLOCKS_PER_FILE, DEFAULT_TABLESPACE, GLOBAL_TABLESPACE};
use crate::version::tablespace_directory;

/// The directory of a tablespace.
pub fn directory(major: Major, tablespace: u32) -> String {
    format!("pg_tblspc/{tablespace}/{}", tablespace_directory(major))
}

/// The directory of a database's files in a tablespace: `GetDatabasePath`.
pub fn folder(major: Major, tablespace: u32, database: u32) -> String {
    match tablespace {
        GLOBAL_TABLESPACE => "global".to_owned(),
        DEFAULT_TABLESPACE => format!("base/{database}"),
        tablespace => format!("{}/{database}", directory(major, tablespace)),
    }
}

/// The first file of a relation's main fork: `GetRelationPath`.
pub fn file(major: Major, relation: RelationKey) -> String {
    format!(
        "{}/{}",
        folder(major, relation.tablespace, relation.database),
        relation.relation
    )
}

/// The file that has a page of a relation.
pub fn file_of(major: Major, page: PageKey) -> String {
    let suffix = match page.fork.fork {
        fork::FREE_SPACE => "_fsm",
        fork::VISIBILITY => "_vm",
        fork::INIT => "_init",
        _ => "",
    };
    let first = file(major, page.fork.relation) + suffix;
    match page.block / BLOCKS_PER_FILE {
        0 => first,
        number => format!("{first}.{number}"),
    }
}

/// Whether the relation gets an empty file, by which PostgreSQL sees that its database uses the tablespace. `defaults` has the default
/// tablespace and the OID of each database.
pub fn needs_file(relation: RelationKey, defaults: &BTreeSet<(u32, u32)>) -> bool {
    match relation.tablespace {
        GLOBAL_TABLESPACE => false,
        DEFAULT_TABLESPACE => !defaults.contains(&(relation.tablespace, relation.database)),
        _ => !relation.is_status_array(),
    }
}
