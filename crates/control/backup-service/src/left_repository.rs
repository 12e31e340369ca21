//! The repository in `DIR/backups` that a cluster's automatic backup has left, for example for a bucket.
//!
//! Its history is deleted when the cluster's present repository has as much. Its snapshots stay.

use std::path::{Path, PathBuf};

use anyhow::Result;
use archive::{Archiver, Pruned, writer_mark};
use cluster_records::backup::AUTOMATIC_KEEP_SECONDS;
use cluster_records::files::remove_file;
use cluster_records::layout::Layout;
use jiff::Timestamp;
use object_store::{Folder, Location};

use super::config::{self, read_secret, write_durably};
use super::{explain, local_store};

/// It has the name of the automatic backup's folder, which stays valid when the directory moves.
fn record_file(layout: &Layout) -> PathBuf {
    layout.directory().join("automatic-backup.json")
}

fn recorded(layout: &Layout) -> Result<Option<PathBuf>> {
    let name = read_secret::<PathBuf>(&record_file(layout))?;
    Ok(name.and_then(|name| Some(layout.backups_folder().join(name.file_name()?))))
}

/// Records whether a repository in `DIR/backups` is the automatic backup's, before the cluster's settings name it.
pub(super) fn record(layout: &Layout, folder: &Path, is_automatic: bool) -> Result<()> {
    match is_automatic {
        true => write_durably(&record_file(layout), &folder.file_name().map(Path::new)),
        false if recorded(layout)?.is_some_and(|recorded| recorded == folder) => remove_file(&record_file(layout)),
        false => Ok(()),
    }
}

/// Its folder, if the cluster has one.
pub fn find(layout: &Layout) -> Result<Option<PathBuf>> {
    let Some(folder) = recorded(layout)?.filter(|folder| folder.exists()) else {
        return Ok(None);
    };
    let writer = config::writer_of(&layout.home(), &Location::Folder(folder.clone()))?;
    Ok(writer.is_none().then_some(folder))
}

/// Deletes its history if the archiver's repository has replaced that. After a failure or a lease, a later call tries again.
pub(super) fn expire(layout: &Layout, archiver: &Archiver) {
    let now_us = Timestamp::now().as_microsecond().unsigned_abs();
    if archiver.covers(now_us, AUTOMATIC_KEEP_SECONDS * 1_000_000)
        && let Err(error) = delete_history(layout, now_us)
    {
        tracing::warn!("backup.expire: the earlier repository keeps its history: {error:#}");
    }
}

fn delete_history(layout: &Layout, now_us: u64) -> Result<()> {
    let Some(folder) = find(layout)? else {
        return Ok(());
    };
    let store = Folder::new(&folder);
    if writer_mark::find(&store, now_us).map_err(explain)?.is_some() {
        return Ok(());
    }
    match archive::prune(&store, &[], true, now_us).map_err(explain)? {
        Pruned::Deferred => return Ok(()),
        Pruned::Partly => {}
        Pruned::Completely => local_store::remove_empty_folders(&folder)?,
    }
    tracing::info!(folder = %folder.display(), "backup.expire: the earlier repository's history is deleted");
    remove_file(&record_file(layout))
}
