//! Which volumes a storage node may serve to another region.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use cluster_records::global;
use cluster_records::layout::Layout;
use cluster_records::links::to_io;
use storage_node::{Sharing, SharingAnswer};
use units::VolumeId;
use volume::VolumeDescriptor;

/// Finds memberships in this host's files, and each member's volume in the metadata store.
#[derive(Debug)]
pub(crate) struct SharedVolumes {
    home: Layout,
    /// The volume that each cluster had when it was last looked up. A stream can therefore reconnect without the metadata store.
    volumes: Mutex<BTreeMap<Option<String>, VolumeId>>,
}

impl SharedVolumes {
    pub(crate) fn new(home: Layout) -> SharedVolumes {
        SharedVolumes {
            home,
            volumes: Mutex::default(),
        }
    }

    async fn look_up(&self, region: &str, volume: VolumeId) -> Result<bool> {
        let clusters = global::shared_with(&self.home, region)?;
        let is_known = || {
            clusters
                .iter()
                .any(|cluster| self.volumes().get(cluster) == Some(&volume))
        };
        for cluster in &clusters {
            if !is_known()
                && let Some(descriptor) = self.home.control().of_cluster(cluster.clone()).read().await?.descriptor
            {
                let current = VolumeDescriptor::parse(&descriptor)?.volume;
                self.volumes().insert(cluster.clone(), current);
            }
        }
        Ok(is_known())
    }

    fn volumes(&self) -> MutexGuard<'_, BTreeMap<Option<String>, VolumeId>> {
        self.volumes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sharing for SharedVolumes {
    fn is_shared<'a>(&'a self, region: &'a str, volume: VolumeId) -> SharingAnswer<'a> {
        Box::pin(async move { self.look_up(region, volume).await.map_err(to_io) })
    }
}
