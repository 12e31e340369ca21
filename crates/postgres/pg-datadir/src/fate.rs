//! What becomes of the files of a data directory when the next writer begins.
//!
//! Nearly all of them come from the volume, or are worthless. What is left is what only this directory has. PostgreSQL itself keeps
//! some of that over an orderly end only, and everything else as long as there is a data directory.

use std::collections::BTreeSet;

use crate::import::{fork_file, is_setting, number};
use crate::version::is_tablespace_directory;

/// What becomes of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// It goes: the bootstrap data directory has another one, PostgreSQL makes a new one, or nobody needs it any more.
    Goes,
    /// It stays after an orderly end, and goes after a crash: unlogged relations, and the statistics of tables.
    StaysInOrder,
    /// It stays: PostgreSQL does not know it, so an extension or a person put it there.
    Stays,
}

/// Folders of PostgreSQL's own, whose every file goes.
const OWN_FOLDERS: &[&str] = &[
    "pg_commit_ts",
    "pg_dynshmem",
    "pg_logical",
    "pg_multixact",
    "pg_notify",
    "pg_replslot",
    "pg_serial",
    "pg_snapshots",
    "pg_stat_tmp",
    "pg_subtrans",
    "pg_twophase",
    "pg_wal",
    "pg_xact",
];
/// Files of PostgreSQL's own in the data directory itself, beside its settings.
const OWN_FILES: &[&str] = &[
    "backup_label",
    "backup_label.old",
    "backup_manifest",
    "current_logfiles",
    "current_logfiles.tmp",
    "postgresql.auto.conf.tmp",
    "postmaster.pid",
    "recovery.signal",
    "promote",
    "standby.signal",
    "tablespace_map",
    "tablespace_map.old",
];
/// What the instance process and its library put there begins so.
const OURS: &str = "borealis";
/// What the kernel leaves of a process that crashed: it is as large as shared memory.
const CORE: &str = "core";

/// Whether this is a folder, relative to the data directory, whose every file goes, whatever its name.
pub fn is_disposable(folder: &str) -> bool {
    OWN_FOLDERS.contains(&folder) || (folder.starts_with(OURS) && !folder.contains('/'))
}

/// What becomes of the file at this path, relative to the data directory. `unlogged`: the first files of unlogged relations.
pub fn of(path: &str, unlogged: &BTreeSet<String>) -> Fate {
    let (top, rest) = path.split_once('/').unwrap_or((path, ""));
    match (top, rest) {
        (_, "") => {
            let is_core = top == CORE || top.strip_prefix("core.").is_some_and(|pid| number(pid).is_some());
            match is_setting(top) || OWN_FILES.contains(&top) || OWN_FOLDERS.contains(&top) || is_core {
                true => Fate::Goes,
                false => of_unknown(top),
            }
        }
        ("base" | "pg_tblspc", _) => match first_file(path).is_some_and(|first| unlogged.contains(&first)) {
            true => Fate::StaysInOrder,
            false => Fate::Goes,
        },
        ("global", name) if is_own_global(name) => Fate::Goes,
        // The others are of extensions, which read them once and write them when they end in order.
        ("pg_stat", "pgstat.stat") => Fate::StaysInOrder,
        ("pg_stat", "pgstat.tmp") => Fate::Goes,
        _ if is_disposable(top) => Fate::Goes,
        _ => Fate::Stays,
    }
}

fn of_unknown(top: &str) -> Fate {
    match top.starts_with(OURS) {
        true => Fate::Goes,
        false => Fate::Stays,
    }
}

fn is_own_global(name: &str) -> bool {
    name.starts_with("pg_internal.init")
        || matches!(name, "pg_control" | "pg_filenode.map" | "PG_VERSION")
        || fork_file(name, 0, 0).is_some()
}

/// The first file of the relation that a file belongs to; `None` if it is none of a relation, or of an INIT fork, which is in the
/// volume.
fn first_file(path: &str) -> Option<String> {
    let (folder, name) = path.rsplit_once('/')?;
    let parts: Vec<&str> = folder.split('/').collect();
    let is_database = match parts[..] {
        ["base", database] => number(database).is_some(),
        ["pg_tblspc", tablespace, version, database] => {
            is_tablespace_directory(version) && number(tablespace).is_some() && number(database).is_some()
        }
        _ => false,
    };
    if !is_database || name.contains("_init") || fork_file(name, 0, 0).is_none() {
        return None;
    }
    let digits = name.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(name.len());
    Some(format!("{folder}/{}", &name[..digits]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_a_data_directory_has_stays() {
        let first_files = ["base/5/16384", "pg_tblspc/16500/PG_15_202209061/5/16390"];
        let unlogged: BTreeSet<String> = first_files.map(str::to_owned).into();
        let check = |fate: Fate, paths: &[&str]| {
            for path in paths {
                assert_eq!(of(path, &unlogged), fate, "{path}");
            }
        };
        check(
            Fate::StaysInOrder,
            &[
                "base/5/16384",
                "base/5/16384.1",
                "base/5/16384_fsm",
                "base/5/16384_vm.2",
                "pg_tblspc/16500/PG_15_202209061/5/16390.12",
                "pg_stat/pgstat.stat",
            ],
        );
        check(
            Fate::Stays,
            &[
                "autoprewarm.blocks",
                "pg_stat/pg_stat_statements.stat",
                "global/pg_store_plans.stat",
                "server.key",
                "certificates/root.crt",
                "core_values.txt",
            ],
        );
        check(
            Fate::Goes,
            &[
                "base/5/16384_init",
                "base/5/16385",
                "base/5/163840",
                "base/6/16384",
                "base/5/t3_16384",
                "base/5/PG_VERSION",
                "base/5/pg_internal.init",
                "base/pgsql_tmp/pgsql_tmp1.0",
                "base/16384",
                "pg_tblspc/16500/PG_14_202107181/5/16390",
                "pg_tblspc/16500",
                "global/1262",
                "global/1262_vm",
                "global/pg_control",
                "global/pg_internal.init.77",
                "pg_wal",
                "pg_wal/000000010000000000000001",
                "pg_logical/snapshots/0-1.snap",
                "pg_stat_tmp/pgss_query_texts.stat",
                "postmaster.pid",
                "postgresql.auto.conf",
                "PG_VERSION",
                "standby.signal",
                "core",
                "core.1234",
                "borealis_tablespaces/16500",
                "borealis_pages",
            ],
        );
    }
}
