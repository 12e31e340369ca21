//! What can be told about the source directory of an import without a server.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::Result;
use cluster_records::engine_name::Major;
use compute_postgresql::data_files::{listing, read_control};
use control_api::{Error, error, fail, require};
use pg_datadir::fate::{self, Fate};
use pg_datadir::import::classify;
use pg_datadir::{ControlFile, ControlFileError};

use super::findings::listed;

/// Marks a base backup, and names the position at which its recovery begins.
pub(super) const BACKUP_LABEL: &str = "backup_label";
const LOCK_FILE: &str = "postmaster.pid";
const DUMP_HINT: &str = "move its databases with pg_dump and pg_restore instead";

/// Refuses a directory that is in use, inconsistent or unsupported, and returns its control file.
pub(super) fn check(data: &Path) -> Result<ControlFile> {
    let (names, shown) = (listing::names(data).map_err(explain_absence)?, data.display());
    let has = |name: &str| names.iter().any(|found| found == name);
    require!(has("PG_VERSION"), InvalidArgument, "{shown} is not a data directory: it has no PG_VERSION";
        "name the folder that `SHOW data_directory` reports, such as /var/lib/postgresql/15/main; unpack a backup in tar format first");
    require!(!has(wire_format::broker::TABLESPACE_LOCATIONS), InvalidArgument, "{shown} belongs to an instance of Borealis, and has no tables";
        "`borealis clone` copies a cluster, and `borealis export` writes its data directory");
    supported_major(
        std::fs::read_to_string(data.join("PG_VERSION"))
            .map_err(explain)?
            .trim(),
    )?;
    require!(!has(LOCK_FILE), InvalidState, "a server is running in {shown}, or has crashed there: it has a {LOCK_FILE}";
        "shut it down with `pg_ctl stop -m fast`, after starting it if it has crashed; or import the running server by its URL");
    let control = read_control(data).map_err(explain)?;
    require!(control.is_shut_down() || needs_recovery(data, &control), InvalidState, "the server of {shown} was not shut down cleanly";
        "start it, and shut it down with `pg_ctl stop -m fast`");
    Ok(control)
}

/// The major version of this name, if Borealis has it.
pub(super) fn supported_major(version: &str) -> Result<Major> {
    match version.parse().ok().and_then(Major::from_number) {
        Some(major) => Ok(major),
        None => {
            let [oldest, .., newest] = Major::ALL;
            fail!(Unsupported, "the source has PostgreSQL {version}, and Borealis supports {oldest} to {newest}"; "{DUMP_HINT}")
        }
    }
}

/// Whether it is a base backup or a stopped standby.
pub(super) fn needs_recovery(data: &Path, control: &ControlFile) -> bool {
    data.join(BACKUP_LABEL).exists() || control.stopped_standby_position().is_some()
}

/// Every start of a server changes the control file before it changes a page.
pub(super) fn require_unchanged(data: &Path, control: &ControlFile) -> Result<()> {
    require!(read_control(data).map_err(explain)? == *control && !data.join(LOCK_FILE).exists(), InvalidState,
        "a server was started in {} during the import", data.display(); "shut it down, and repeat the import");
    Ok(())
}

/// The warning about the files that PostgreSQL does not know.
pub(super) fn foreign_files(data: &Path, major: Major) -> io::Result<Option<String>> {
    let mut names = listing::names(data)?;
    let has_data = |name: &str| ["base", "global", "pg_stat", "pg_tblspc"].contains(&name);
    names.retain(|name| !has_data(name) && fate::of(name, &BTreeSet::new()) == Fate::Stays);
    let among_data = listing::files(data, major)?.into_iter().map(|(name, _)| name);
    names.extend(among_data.filter(|name| classify(name).is_err()));
    Ok(listed(
        "these files are not part of the database, and are left out",
        &names,
    ))
}

fn explain_absence(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => {
            error!(NotFound, "{error}"; "name a data directory or a postgres:// URL")
        }
        _ => explain(error),
    }
}

/// An error while the source was read or copied.
pub(super) fn explain(error: io::Error) -> Error {
    use ControlFileError::{BlockSize, RelationFileSize, Version};
    if let Some(Version(..) | BlockSize { .. } | RelationFileSize(_)) =
        error.get_ref().and_then(|cause| cause.downcast_ref())
    {
        return error!(Unsupported, "the source has an unsupported build: {error}"; "{DUMP_HINT}");
    }
    match error.kind() {
        ErrorKind::InvalidData | ErrorKind::NotFound | ErrorKind::UnexpectedEof => damaged(&error.to_string()),
        ErrorKind::PermissionDenied => error!(PermissionDenied, "{error}";
            "the user that runs the daemons must be able to read the source; if root runs the command, that is postgres"),
        ErrorKind::StorageFull => {
            error!(LimitExceeded, "{error}"; "free some space in Borealis's directory, and repeat the import")
        }
        _ => error!(Internal, "{error}"),
    }
}

/// The refusal of a source that has lost or changed data.
pub(super) fn damaged(what: &str) -> Error {
    error!(Corruption, "the source cannot be imported: {what}"; "repair it with stock PostgreSQL, or import a sound backup")
}
