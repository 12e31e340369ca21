//! Checks that a store can hold a cluster's backup repository, before the cluster's settings name it.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use anyhow::Result;
use archive::{ArchiveError, Ownership};
use cluster_records::backup::BackupSettings;
use cluster_records::layout::Layout;
use control_api::{Error, ErrorCode, require};
use object_store::{Location, Store};

use super::{config, explain, left_repository, local_store, random, shared_folder};

/// Makes the checks that need no write. Returns the store, unless it is a folder that does not exist yet.
pub fn inspect(layout: &Layout, settings: &BackupSettings) -> Result<Option<Box<dyn Store>>> {
    if let Some(folder) = folder(layout, settings)?
        && !folder.try_exists().map_err(|error| cannot_create(folder, &error))?
    {
        if is_local(layout, folder) {
            return Ok(None);
        }
        let parent = std::fs::metadata(folder.parent().unwrap_or(folder));
        return Ok(parent.map(|_| None).map_err(|error| cannot_create(folder, &error))?);
    }
    let store = open(settings)?;
    with_ownership(layout, settings, |ownership| archive::require_own(&*store, ownership))?;
    Ok(Some(store))
}

/// Creates a missing folder, and tests conditional writes and deletion. Returns a warning if objects cannot be deleted.
///
/// The caller must run as the user of the backup process.
pub fn prepare(layout: &Layout, settings: &BackupSettings) -> Result<Option<String>> {
    if let Some(folder) = folder(layout, settings)?
        && let Err(error) = DirBuilder::new()
            .mode(0o700)
            .recursive(is_local(layout, folder))
            .create(folder)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(cannot_create(folder, &error).into());
    }
    let (store, random) = (open(settings)?, random()?);
    let refusal = with_ownership(layout, settings, |ownership| archive::probe(&*store, ownership, random))?;
    let mut warnings = Vec::from_iter(refusal.map(|error| format!("expired objects will stay in the store: {error}")));
    if let Location::Folder(folder) = &settings.location {
        warnings.extend(shared_folder::require_shared(layout, folder)?);
        if is_local(layout, folder) {
            local_store::record_path(layout)?;
            left_repository::record(layout, folder, settings.is_automatic)?;
            warnings.push("this backup would be lost together with the cluster's directory".to_owned());
        }
    }
    Ok((!warnings.is_empty()).then(|| warnings.join("; ")))
}

/// The repository's folder, unless it is in a bucket.
fn folder<'a>(layout: &Layout, settings: &'a BackupSettings) -> Result<Option<&'a Path>> {
    let Location::Folder(folder) = &settings.location else {
        return Ok(None);
    };
    require!(is_local(layout, folder) || !settings.location.is_inside(layout.home().directory()), InvalidArgument,
        "{} would be lost together with the cluster", folder.display(); "name a folder on another disk");
    Ok(Some(folder))
}

/// Whether the repository is in the built-in default store, which is created on first use.
fn is_local(layout: &Layout, folder: &Path) -> bool {
    folder
        .file_name()
        .is_some_and(|name| folder == layout.backups_folder().join(name))
}

fn cannot_create(folder: &Path, error: &std::io::Error) -> Error {
    let code = match error.kind() {
        ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
        ErrorKind::NotFound => ErrorCode::NotFound,
        _ => ErrorCode::InvalidArgument,
    };
    Error::new(code, format!("create {}: {error}", folder.display()))
        .with_hint("create the folder, and make the cluster's user its owner (postgres, if root started the cluster)")
}

fn open(settings: &BackupSettings) -> Result<Box<dyn Store>> {
    settings
        .location
        .open(&settings.access)
        .map_err(|error| explain(error.into()))
}

fn with_ownership<T>(
    layout: &Layout,
    settings: &BackupSettings,
    check: impl Fn(&Ownership) -> Result<T, ArchiveError>,
) -> Result<T> {
    let ownership = || config::ownership(layout, &settings.location);
    match check(&ownership()?) {
        // The backup process may have written a manifest since its tokens were read.
        Err(ArchiveError::Foreign) => check(&ownership()?).map_err(explain),
        checked => checked.map_err(explain),
    }
}
