//! Prepares the content of a new store from a copy that may lack the last commits of the lost one.
//!
//! Invariant: nothing here discards a volume, because the copy cannot prove that a volume is unused.

use crate::error::StoreError;
use crate::keys::{self, DescriptorId};
use crate::kv::{Snapshot, Store, Transaction};
use crate::memory::MemoryStore;
use crate::records::ClusterRecord;
use crate::update::{decode, update};
use crate::{descriptors, discarded};

/// How far epochs and other counters are advanced, so that no value that the lost store may have assigned is used again.
pub const SKIPPED_COUNT: u64 = 1_000_000;

/// The next store's content, in memory.
pub struct Draft(MemoryStore);

/// A cluster's current volume, or one that it has abandoned.
pub struct Volume {
    /// The cluster's key.
    pub cluster: String,
    /// A backtrack has left it, so it has no writer.
    pub is_abandoned: bool,
    /// Its descriptor.
    pub descriptor: String,
    id: DescriptorId,
}

impl Draft {
    /// Begins with the copy.
    pub fn new(copy: Snapshot) -> Result<Draft, StoreError> {
        let store = MemoryStore::default();
        for entry in copy.entries {
            store.commit(&Transaction {
                put: vec![(entry.key, entry.value)],
                ..Transaction::default()
            })?;
        }
        Ok(Draft(store))
    }

    /// The content, for changes to the control plane's own records.
    pub fn store(&self) -> &dyn Store {
        &self.0
    }

    /// The volumes of all clusters.
    pub fn volumes(&self) -> Result<Vec<Volume>, StoreError> {
        let mut volumes = Vec::new();
        for (cluster, record) in self.clusters()? {
            for id in record
                .volume
                .into_iter()
                .chain(record.abandoned.iter().map(|abandoned| abandoned.volume))
            {
                let descriptor = update(&self.0, |update| descriptors::load(update, id))?;
                volumes.push(Volume {
                    cluster: cluster.clone(),
                    is_abandoned: record.volume != Some(id),
                    descriptor,
                    id,
                });
            }
        }
        Ok(volumes)
    }

    /// The descriptors of the volumes whose segments are being removed.
    pub fn discarded(&self) -> Result<Vec<String>, StoreError> {
        Ok(discarded::list(&self.0)?
            .into_iter()
            .map(|volume| volume.descriptor)
            .collect())
    }

    /// Replaces a volume's descriptor, once.
    pub fn replace(&self, volume: &Volume, descriptor: &str) -> Result<(), StoreError> {
        update(&self.0, |update| {
            let key = keys::cluster_state(&volume.cluster);
            let mut record: ClusterRecord = update.get(&key)?.unwrap_or_default();
            let next = descriptors::write(update, Some(volume.id), descriptor)?;
            let ids = record
                .volume
                .iter_mut()
                .chain(record.abandoned.iter_mut().map(|abandoned| &mut abandoned.volume));
            ids.filter(|id| **id == volume.id).for_each(|id| *id = next);
            update.put(key, &record);
            Ok(())
        })
    }

    /// Gives all clusters an epoch that no instance holds, far above `promised`, and returns it. Pending forks and backtracks are
    /// forgotten, because the lost store may have completed them.
    pub fn skip_epochs(&self, promised: u64) -> Result<u64, StoreError> {
        let skip = |key: &str, seen: u64| {
            update(&self.0, |update| {
                let next = update.get(key)?.unwrap_or(0).max(seen) + SKIPPED_COUNT;
                update.put(key.to_owned(), &next);
                Ok::<_, StoreError>(next)
            })
        };
        skip(keys::NUMBER_COUNTER, 0)?;
        let epoch = skip(keys::EPOCH_COUNTER, promised)?;
        for (cluster, mut record) in self.clusters()? {
            let fork = record.fork.take();
            if record.backtrack.take().is_some() {
                record.refusal = Some("the metadata store was recovered".to_owned());
            }
            (record.epoch, record.revision) = (epoch, record.revision + SKIPPED_COUNT);
            update(&self.0, |update| {
                fork.iter().for_each(|fork| descriptors::release(update, *fork));
                update.put(keys::cluster_state(&cluster), &record);
                Ok::<_, StoreError>(())
            })?;
        }
        Ok(epoch)
    }

    /// All keys and values, for [`crate::Connection::install`].
    pub fn finish(self) -> Result<Vec<(String, String)>, StoreError> {
        descriptors::collect(&self.0)?;
        Ok(self
            .0
            .read("")?
            .entries
            .into_iter()
            .map(|entry| (entry.key, entry.value))
            .collect())
    }

    fn clusters(&self) -> Result<Vec<(String, ClusterRecord)>, StoreError> {
        let mut clusters = Vec::new();
        for entry in self.0.read(keys::CLUSTERS)?.entries {
            if let Some(cluster) = entry.key[keys::CLUSTERS.len()..].strip_suffix("/state") {
                clusters.push((cluster.to_owned(), decode(&entry.key, &entry.value)?));
            }
        }
        Ok(clusters)
    }
}
