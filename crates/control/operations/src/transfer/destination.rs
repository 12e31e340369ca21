//! The directory of an export. The data directory is built in a folder inside it, and moved up at the end.
//!
//! Invariant: the destination gets its `PG_VERSION` last, when everything else is synced. Until then it has that folder, which permits
//! another export to clear it.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_records::crash_points::crash_point;
use cluster_records::files::{make_folder, remove_file, remove_folder, write_unsynced};
use compute_postgresql::data_files::listing;
use control_api::{error, require};
use units::ByteCount;

use super::staging;

const UNFINISHED: &str = "borealis-export.unfinished";
const VERSION_FILE: &str = "PG_VERSION";
const HINT: &str = "name an empty directory that the owner of Borealis's directory can reach and write";

/// A destination that this process has locked.
pub(crate) struct Destination {
    path: PathBuf,
    folder: File,
}

/// Refuses a directory that holds anything but an interrupted export.
pub(crate) fn check(path: &Path) -> Result<()> {
    require!(
        path.is_absolute(),
        InvalidArgument,
        "the path {} is not absolute",
        path.display()
    );
    let names = match listing::names(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|error| error!(InvalidArgument, "{error}"; "{HINT}"))?,
    };
    let is_ours = |name: &String| name == UNFINISHED || (name != VERSION_FILE && is_of_data_directory(name));
    let is_interrupted = names.iter().any(|name| name == UNFINISHED) && names.iter().all(is_ours);
    require!(names.is_empty() || is_interrupted, AlreadyExists, "{} is not empty", path.display(); "{HINT}");
    Ok(())
}

fn is_of_data_directory(name: &str) -> bool {
    let is_folder = pg_datadir::build::DIRECTORIES
        .iter()
        .any(|folder| folder.split('/').next() == Some(name));
    is_folder || pg_datadir::import::is_setting(name)
}

impl Destination {
    /// Creates or clears the directory.
    pub(crate) fn open(path: &Path) -> Result<Destination> {
        let unusable = || error!(PermissionDenied, "{} cannot be used", path.display(); "{HINT}");
        make_folder(path).with_context(unusable)?;
        let folder = File::open(path).with_context(unusable)?;
        require!(
            folder.try_lock().is_ok(),
            Busy,
            "another export writes to {}",
            path.display()
        );
        check(path)?;
        folder
            .set_permissions(Permissions::from_mode(0o700))
            .with_context(unusable)?;
        let destination = Destination {
            path: path.to_owned(),
            folder,
        };
        destination.clear()?;
        make_folder(&destination.data())?;
        Ok(destination)
    }

    /// Where the data directory is built.
    pub(crate) fn data(&self) -> PathBuf {
        self.path.join(UNFINISHED)
    }

    /// Refuses an export that would fill the disk, which storage nodes may share.
    pub(crate) fn require_space(&self, bytes: u64) -> Result<()> {
        let disk = rustix::fs::fstatvfs(&self.folder)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        require!(bytes < free, LimitExceeded, "the export needs {}, and {} has {} free", ByteCount(bytes), self.path.display(), ByteCount(free);
            "name a directory on another disk");
        Ok(())
    }

    /// Removes all that an export has written.
    pub(crate) fn clear(&self) -> Result<()> {
        for name in listing::names(&self.path)?
            .iter()
            .filter(|name| is_of_data_directory(name))
        {
            let path = self.path.join(name);
            if path.is_dir() {
                remove_folder(&path)
            } else {
                remove_file(&path)
            }?;
        }
        staging::remove(&self.data())
    }

    /// Completes the data directory, with these settings files.
    pub(crate) fn finish(&self, files: &[(&str, String)]) -> Result<()> {
        for (name, text) in files {
            write_unsynced(&self.path.join(name), text.as_bytes())?;
        }
        let lift = |name: &str| {
            fs::rename(self.data().join(name), self.path.join(name)).with_context(|| format!("move {name}"))
        };
        let mut names = listing::names(&self.data())?;
        names.retain(|name| is_of_data_directory(name) && !pg_datadir::import::is_setting(name));
        names.iter().try_for_each(|name| lift(name))?;
        crash_point("export-written");
        io::sync_tree(&self.path, &self.path).context("sync the export")?;
        lift(VERSION_FILE)?;
        remove_folder(&self.data())?;
        Ok(self.folder.sync_all()?)
    }
}
