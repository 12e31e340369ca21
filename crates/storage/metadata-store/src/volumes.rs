//! Lists the volumes of all clusters without transferring their descriptors.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::error::StoreError;
use crate::incarnation::Incarnation;
use crate::keys::{self, DescriptorId};
use crate::kv::Store;
use crate::parts::HEAD;
use crate::records::ClusterRecord;
use crate::update::decode;

/// Remembers which volume each descriptor describes. A recovered store may use a descriptor's ID again.
#[derive(Default)]
pub struct VolumeLister(BTreeMap<(Incarnation, u64), String>);

#[derive(Deserialize)]
struct Head {
    volume: String,
}

impl VolumeLister {
    /// The ID of every current, planned and abandoned volume with its cluster's key, and of every discarded one with `None`.
    /// A volume whose descriptor is replaced during the call may be missing.
    pub fn list(&mut self, store: &dyn Store) -> Result<BTreeMap<String, Option<String>>, StoreError> {
        let clusters = store.read(keys::CLUSTERS)?;
        let mut references: Vec<(DescriptorId, Option<String>)> = Vec::new();
        for entry in &clusters.entries {
            if let Some(cluster) = entry.key[keys::CLUSTERS.len()..].strip_suffix("/state") {
                let record: ClusterRecord = decode(&entry.key, &entry.value)?;
                references.extend(record.descriptors().map(|id| (id, Some(cluster.to_owned()))));
            }
        }
        for entry in store.read(keys::DISCARDED)?.entries {
            references.push((decode(&entry.key, &entry.value)?, None));
        }
        let (mut known, mut volumes) = (std::mem::take(&mut self.0), BTreeMap::new());
        for (id, cluster) in references {
            let name = (Incarnation::of_revision(clusters.revision), id.0);
            let volume = match known.remove(&name) {
                None => read_volume(store, id)?,
                volume => volume,
            };
            if let Some(volume) = volume {
                self.0.insert(name, volume.clone());
                volumes.entry(volume).or_insert(cluster);
            }
        }
        Ok(volumes)
    }
}

fn read_volume(store: &dyn Store, id: DescriptorId) -> Result<Option<String>, StoreError> {
    let key = id.prefix() + HEAD;
    let head = store
        .read(&key)?
        .get(&key)
        .map(|entry| decode::<Head>(&key, &entry.value));
    Ok(head.transpose()?.map(|head| head.volume))
}
