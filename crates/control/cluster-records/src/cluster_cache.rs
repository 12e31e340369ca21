//! The list of clusters for tasks that need it every second. The files are parsed only after one of them has changed.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use anyhow::Result;

use crate::layout::{Cluster, Layout};

/// A file's inode, size and time of modification.
type Stamp = (u64, u64, i64, i64);

/// The latest result of [`Layout::clusters`].
#[derive(Default)]
pub struct ClusterCache {
    stamps: Vec<Option<Stamp>>,
    clusters: Arc<[(Layout, Cluster)]>,
}

impl ClusterCache {
    /// The same as [`Layout::clusters`].
    pub fn clusters(&mut self, home: &Layout) -> Result<Arc<[(Layout, Cluster)]>> {
        let stamp = |layout: Layout| {
            let file = layout.cluster_file().metadata().ok()?;
            Some((file.ino(), file.len(), file.mtime(), file.mtime_nsec()))
        };
        // The stamps are taken first, so the next call notices a file that changes while it is read.
        let layouts = home.cluster_folders()?.into_iter().map(Layout::new);
        let stamps = Vec::from_iter(layouts.chain([home.clone()]).map(stamp));
        if stamps != self.stamps {
            (self.clusters, self.stamps) = (home.clusters()?.into(), stamps);
        }
        Ok(self.clusters.clone())
    }
}
