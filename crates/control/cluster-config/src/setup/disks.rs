//! The folders of the storage nodes that have a `--disk`.
//!
//! Invariant: such a node never starts empty below a mount point whose disk is not mounted yet.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout, StorageEntry};

use super::{configuration, make_folder};

/// Creates the folder of a new node.
pub fn create_folder(node: &StorageEntry) -> Result<()> {
    node.disk
        .iter()
        .try_for_each(|disk| make_folder(&Path::new(disk).join(&node.name)))
}

/// The folder for which a node has to wait. An empty disk that is mounted has replaced the old one, and needs no wait.
pub fn awaited_folder(layout: &Layout, cluster: &Cluster, node: &StorageEntry) -> Option<PathBuf> {
    node.disk.as_ref()?;
    // The node itself reports settings that cannot be read.
    let folder = configuration::of_storage(layout, cluster, &node.name).ok()?.directory;
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let disk = folder.parent()?;
    let is_mounted = device(disk) != device(&disk.join(".."));
    (!folder.exists() && !is_mounted).then_some(folder)
}
