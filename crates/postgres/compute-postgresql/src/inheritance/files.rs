//! Walks a data directory to discard, copy, re-encrypt or sync the files that their fate selects.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use compute::discarded::{Discarded, is_discarded};
use compute::files::{DirectoryError, at, make};
use pg_datadir::fate::{self, Fate};
use server_user::impersonate;

use crate::unlogged_key::{self, UnloggedKey};

/// What a folder holds: each with its path relative to the data directory, and whether it is a folder itself. Links are files.
fn list(data: &Path, folder: &str) -> Result<Vec<(String, bool)>, DirectoryError> {
    let absolute = data.join(folder);
    let mut found = Vec::new();
    for entry in fs::read_dir(&absolute).map_err(at(&absolute))? {
        let entry = entry.map_err(at(&absolute))?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let path = if folder.is_empty() {
            name.into_owned()
        } else {
            format!("{folder}/{name}")
        };
        found.push((path, entry.file_type().map_err(at(&absolute))?.is_dir()));
    }
    Ok(found)
}

/// Leaves a data directory that contains only what stays.
pub(super) fn keep_only(data: &Path, stays: &dyn Fn(&str) -> bool) -> Result<(), DirectoryError> {
    impersonate(|| {
        make(data)?;
        let mut discarded = Discarded::of(data)?;
        clear(data, "", stays, &mut discarded)?;
        discarded.remove()
    })
}

/// Discards every file that does not stay, and every folder of PostgreSQL's own that is empty then.
fn clear(
    data: &Path,
    folder: &str,
    stays: &dyn Fn(&str) -> bool,
    discarded: &mut Discarded,
) -> Result<(), DirectoryError> {
    for (path, is_folder) in list(data, folder)? {
        let absolute = data.join(&path);
        if is_discarded(&path) {
            continue;
        }
        if !is_folder && stays(&path) {
            continue;
        }
        if !is_folder || fate::is_disposable(&path) {
            discarded.add(&absolute)?;
            continue;
        }
        clear(data, &path, stays, discarded)?;
        if !stays(&format!("{path}/")) {
            match fs::remove_dir(&absolute) {
                Err(error) if error.kind() != io::ErrorKind::DirectoryNotEmpty => return Err(at(&absolute)(error)),
                _ => {}
            }
        }
    }
    Ok(())
}

/// Copies the files that PostgreSQL does not know. Not moved: a writer that is paused may still wake there.
pub(super) fn copy_strangers(from: &Path, to: &Path, folder: &str) -> Result<(), DirectoryError> {
    let nothing = BTreeSet::new();
    for (path, is_folder) in list(from, folder)? {
        // A running writer changes such folders at any moment.
        if fate::is_disposable(&path) || is_discarded(&path) {
            continue;
        }
        if is_folder {
            copy_strangers(from, to, &path)?;
        } else if fate::of(&path, &nothing) == Fate::Stays {
            let (source, target) = (from.join(&path), to.join(&path));
            make(target.parent().unwrap_or(to))?;
            copy_file(&source, &target).map_err(at(&source))?;
        }
    }
    Ok(())
}

/// A link to a file that the server may not read, such as a private key, is copied as a link.
fn copy_file(source: &Path, target: &Path) -> io::Result<()> {
    match fs::copy(source, target) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && source.is_symlink() => {
            if target.symlink_metadata().is_ok() {
                fs::remove_file(target)?;
            }
            std::os::unix::fs::symlink(fs::read_link(source)?, target)
        }
        copied => copied.map(drop),
    }
}

/// Syncs the files that stay, and the folders that name them.
pub(super) fn sync_what_stays(data: &Path, folder: &str, unlogged: &BTreeSet<String>) -> Result<bool, DirectoryError> {
    let mut any = false;
    for (path, is_folder) in list(data, folder)? {
        if is_folder {
            // A thread may still be removing what is in one of them.
            any |= !fate::is_disposable(&path) && sync_what_stays(data, &path, unlogged)?;
        } else if fate::of(&path, unlogged) != Fate::Goes {
            let file = data.join(&path);
            if file.is_file() && !file.is_symlink() {
                sync(&file).map_err(at(&file))?;
            }
            any = true;
        }
    }
    if any {
        let absolute = data.join(folder);
        sync(&absolute).map_err(at(&absolute))?;
    }
    Ok(any)
}

/// Rewrites the unlogged relations with another key, and syncs them.
pub(super) fn change_key(
    data: &Path,
    unlogged: &BTreeSet<String>,
    from: Option<&UnloggedKey>,
    to: Option<&UnloggedKey>,
) -> Result<(), DirectoryError> {
    let folders = BTreeSet::from_iter(unlogged.iter().filter_map(|first| Some(first.rsplit_once('/')?.0)));
    for folder in folders.into_iter().filter(|folder| data.join(folder).is_dir()) {
        for (name, _) in list(data, folder)? {
            if fate::of(&name, unlogged) == Fate::StaysInOrder {
                let file = data.join(&name);
                let changed = unlogged_key::copy(&name, (data, from), (data, to));
                changed.and_then(|()| sync(&file)).map_err(at(&file))?;
            }
        }
    }
    Ok(())
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
