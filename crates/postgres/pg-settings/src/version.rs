//! The paths and settings that differ between the major versions.

use std::path::Path;

pub use pg_version::Major;

use crate::owned::{OwnedSetting, owned};

/// The managed settings that PostgreSQL 15 lacks, each with its first version and its value.
#[rustfmt::skip]
pub const OWNED_SINCE: &[(Major, OwnedSetting, &str)] = &[
    (Major::V16, owned("debug_io_direct", "the log shipper reads the WAL from the kernel's cache"), ""),
    (Major::V17, owned("summarize_wal", "backups are made by the storage"), "off"),
    (Major::V17, owned("sync_replication_slots", "the volume keeps the replication slots"), "off"),
    (Major::V17, owned("synchronized_standby_slots", "the volume keeps the replication slots"), ""),
    (Major::V18, owned("io_method", "pages are read from the volume, not from files"), "sync"),
    (Major::V18, owned("file_copy_method", "the data directory's files hold no pages of permanent tables"), "copy"),
    (Major::V18, owned("idle_replication_slot_timeout", "the log shipper must never lose its slot"), "0"),
];

/// The library's path in a cluster's directory. Its name is the same for all versions, because the catalogs refer to it.
pub fn library_path(major: Major) -> String {
    format!("{}/borealis.so", library_folder(major))
}

/// The value of `dynamic_library_path` for the cluster in `directory`.
pub fn dynamic_library_path(directory: &Path, major: Major) -> String {
    format!("{}/{}:$libdir", directory.display(), library_folder(major))
}

/// A value of `LD_PRELOAD` without the library's path at its end, if it has that.
pub fn strip_library(preload: &[u8]) -> Option<&[u8]> {
    Major::ALL
        .into_iter()
        .find_map(|major| preload.strip_suffix(library_path(major).as_bytes()))
}

/// The settings on the server's command line that not every version has.
pub fn fixed_settings(major: Major, is_standby: bool) -> impl Iterator<Item = (&'static str, &'static str)> {
    let known = OWNED_SINCE.iter().filter(move |(since, ..)| *since <= major);
    let trigger = (is_standby && major == Major::V15).then_some(("promote_trigger_file", ""));
    known.map(|(_, setting, value)| (setting.name, *value)).chain(trigger)
}

/// The settings of the instance's own sessions that not every version has. They override the defaults of roles and databases.
pub fn session_settings(major: Major) -> &'static [(&'static str, &'static str)] {
    match major {
        Major::V15 => &[("force_parallel_mode", "off")],
        Major::V16 => &[("debug_parallel_query", "off")],
        Major::V17 | Major::V18 => &[("debug_parallel_query", "off"), ("transaction_timeout", "0")],
    }
}

/// The arguments of `initdb` that not every version has. The volume has checksums of its own, and PostgreSQL's would log hint bits.
pub fn initdb_arguments(major: Major) -> &'static [&'static str] {
    if Major::V18 <= major {
        &["--no-data-checksums"]
    } else {
        &[]
    }
}

fn library_folder(major: Major) -> String {
    match major {
        Major::V15 => "lib".to_owned(),
        _ => format!("lib/{major}"),
    }
}
