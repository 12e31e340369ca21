//! Keeps the repositories in `DIR/backups` usable after the directory was moved or copied.
//!
//! Settings name a repository by its absolute path. A file in the folder records the path that they use, and `up` rewrites them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_records::backup::BackupSource;
use cluster_records::layout::Layout;
use object_store::Location;

use super::config::{self, read_secret, write_durably};
use super::restore_files::RestoreFile;

const PATH_FILE: &str = "path.json";

/// Records where the folder is. It precedes the first settings that refer to the folder.
pub(super) fn record_path(layout: &Layout) -> Result<()> {
    let (folder, file) = (layout.backups_folder(), layout.backups_folder().join(PATH_FILE));
    // Two clusters may start their first backups at once.
    let lock = std::fs::File::open(&folder)?;
    lock.lock()?;
    match read_secret::<PathBuf>(&file)? {
        Some(recorded) if recorded == folder => Ok(()),
        _ => write_durably(&file, &folder),
    }
}

/// Points backups and unfinished restores to the folder's present path. A copy of the directory owns its copies of the repositories.
///
/// It can be repeated. A folder that is a link may be shared with the original, and the settings of several hosts are not local.
pub fn follow_directory(home: &Layout) -> Result<()> {
    let folder = home.backups_folder();
    if folder.is_symlink() || home.hosts_file().try_exists()? {
        return Ok(());
    }
    let Some(earlier) = read_secret::<PathBuf>(&folder.join(PATH_FILE))? else {
        return Ok(());
    };
    for (layout, _) in home.clusters()? {
        config::relocate(&layout, |location| moved(location, &earlier, &folder))?;
    }
    for kind in [RestoreFile::Source, RestoreFile::Lease] {
        for file in kind.archives(home)?.into_iter().map(|archive| kind.path(home, archive)) {
            if let Some(BackupSource::Store { location, access }) = read_secret(&file)?
                && let Some(location) = moved(&location, &earlier, &folder).filter(|moved| *moved != location)
            {
                write_durably(&file, &BackupSource::Store { location, access })?;
            }
        }
    }
    record_path(home)
}

/// Removes the folder of a repository that was pruned completely. Files that are no part of it stay.
pub fn remove_empty_folders(repository: &Path) -> std::io::Result<()> {
    let inner = std::fs::read_dir(repository)?.map(|entry| entry.map(|entry| entry.path()));
    for folder in inner.chain([Ok(repository.to_owned())]) {
        match std::fs::remove_dir(folder?) {
            Err(error) if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::NotADirectory) => {}
            removed => removed?,
        }
    }
    Ok(())
}

fn moved(location: &Location, from: &Path, to: &Path) -> Option<Location> {
    match location {
        Location::Folder(folder) => Some(Location::Folder(to.join(folder.strip_prefix(from).ok()?))),
        Location::Bucket { .. } => None,
    }
}
