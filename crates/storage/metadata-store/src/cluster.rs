//! One cluster in the store: its epoch, its writer and its volumes.
//!
//! Invariants:
//! - All clusters take epochs from one counter, so no position is ambiguous in a layer that two volumes share.
//! - A volume is current, planned, abandoned or discarded, and one commit moves it from one state to the next. Only the
//!   segments of discarded volumes are ever removed, because a volume that the store does not know may be the only copy.
//! - A cluster that does not exist gets no keys, whatever a late request asks for.

use std::collections::BTreeMap;

use crate::error::StoreError;
use crate::header::Header;
use crate::keys::{self, MAIN_CLUSTER};
use crate::kv::Store;
use crate::message::{AbandonedVolume, Abandonment, Backtrack, BackupHold, Histories, Instance, StoredVolume};
use crate::parts::Patch;
use crate::records::{AbandonedRecord, ClusterRecord, replacement_entries, replacement_node};
use crate::update::{Update, decode, update};
use crate::{descriptors, discarded};

/// How many abandoned volumes a cluster keeps. Beyond that, the oldest is discarded, but those from before upgrades go last.
pub const ABANDONED_VOLUMES_MAX: usize = 32;

/// Why a request changed nothing, or has an unknown outcome.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("there is no cluster {0:?}")]
    NoCluster(String),
    /// Another epoch was taken, or the cluster is not in the state that the request assumes.
    #[error("the cluster has changed")]
    Conflict,
    #[error("{0} is the writer")]
    OtherWriter(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn require(condition: bool) -> Result<(), Rejection> {
    condition.then_some(()).ok_or(Rejection::Conflict)
}

/// The next descriptor, in full or as a difference to the stored one.
#[derive(Clone, Copy)]
pub(crate) enum NextDescriptor<'a> {
    Text(&'a str),
    Patch(&'a Patch),
}

/// A cluster, whether it exists or not.
pub(crate) struct Cluster<'a> {
    store: &'a dyn Store,
    key: &'a str,
}

/// Makes sure that no epoch up to `through` is assigned from now on.
pub fn skip_epochs(store: &dyn Store, through: u64) -> Result<(), StoreError> {
    update(store, |update| {
        if update.get::<u64>(keys::EPOCH_COUNTER)?.unwrap_or(0) < through {
            update.put(keys::EPOCH_COUNTER.to_owned(), &through);
        }
        Ok(())
    })
}

/// Assigns an epoch that no cluster holds.
pub fn reserve_epoch(store: &dyn Store) -> Result<u64, StoreError> {
    update(store, next_epoch)
}

fn next_epoch(update: &mut Update<'_>) -> Result<u64, StoreError> {
    let header: Header = update.get(keys::HEADER)?.unwrap_or_default();
    let next = header
        .epoch_share
        .next_after(update.get(keys::EPOCH_COUNTER)?.unwrap_or(0));
    let epoch = next.ok_or_else(|| StoreError::entry(keys::HEADER, "its share has no further epoch"))?;
    update.put(keys::EPOCH_COUNTER.to_owned(), &epoch);
    Ok(epoch)
}

impl<'a> Cluster<'a> {
    /// A key consists of letters and digits.
    pub(crate) fn new(store: &'a dyn Store, key: &'a str) -> Result<Cluster<'a>, Rejection> {
        match !key.is_empty() && key.bytes().all(|letter| letter.is_ascii_alphanumeric()) {
            true => Ok(Cluster { store, key }),
            false => Err(Rejection::NoCluster(key.to_owned())),
        }
    }

    /// The cluster in the top directory.
    pub(crate) fn main(store: &'a dyn Store) -> Cluster<'a> {
        let key = MAIN_CLUSTER;
        Cluster { store, key }
    }

    fn find(&self, update: &mut Update<'_>) -> Result<Option<ClusterRecord>, StoreError> {
        match update.get(&keys::cluster_state(self.key))? {
            None if self.key == MAIN_CLUSTER => {
                let is_removed = update.get(keys::MAIN_REMOVED)?.unwrap_or(false);
                Ok((!is_removed).then(ClusterRecord::default))
            }
            record => Ok(record),
        }
    }

    /// Runs an update on the cluster's record, and writes the record if the update changed it or any other key.
    fn with_record<T>(
        &self,
        mut act: impl FnMut(&mut Update<'_>, &mut ClusterRecord) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        update(self.store, |update| {
            let before = self.find(update)?;
            let before = before.ok_or_else(|| Rejection::NoCluster(self.key.to_owned()))?;
            let mut record = before.clone();
            let result = act(update, &mut record)?;
            if record != before || update.has_changes() {
                update.put(keys::cluster_state(self.key), &record);
            }
            Ok(result)
        })
    }

    /// Creates the cluster without a volume, unless it exists.
    pub(crate) fn add(&self) -> Result<(), StoreError> {
        update(self.store, |update| {
            if self.find(update)?.is_none() {
                update.put(keys::cluster_state(self.key), &ClusterRecord::default());
            }
            Ok(())
        })
    }

    /// Removes the cluster, if it exists, and discards all its volumes.
    pub(crate) fn remove(&self) -> Result<(), StoreError> {
        // The replacement lists of many nodes may not fit into one transaction, so each goes in its own.
        while !update(self.store, |update| self.remove_some(update))? {}
        Ok(())
    }

    /// Deletes one node's replacement list, or else the cluster. `true` means that the cluster is gone.
    fn remove_some(&self, update: &mut Update<'_>) -> Result<bool, StoreError> {
        let Some(record) = self.find(update)? else {
            return Ok(true);
        };
        if let Some(node) = self.read_replacements(update)?.keys().next() {
            self.delete_replacements(update, node)?;
            update.put(keys::cluster_state(self.key), &record);
            return Ok(false);
        }
        for volume in record.descriptors() {
            discarded::add(update, volume)?;
        }
        update.delete(keys::cluster_state(self.key));
        update.delete(keys::global_record_key(self.key));
        if self.key == MAIN_CLUSTER {
            update.put(keys::MAIN_REMOVED.to_owned(), &true);
        }
        Ok(true)
    }

    /// The record, which refers to descriptors without containing them.
    pub(crate) fn record(&self) -> Result<ClusterRecord, Rejection> {
        self.with_record(|_, record| Ok(record.clone()))
    }

    /// The revision of its record as a member of a global database, if it has one.
    pub(crate) fn global_revision(&self) -> Result<Option<u64>, StoreError> {
        let key = keys::global_record_key(self.key);
        Ok(self.store.read(&key)?.get(&key).map(|entry| entry.revision))
    }

    pub(crate) fn read(&self) -> Result<StoredVolume, Rejection> {
        self.with_record(|update, record| stored_volume(update, record))
    }

    pub(crate) fn histories(&self) -> Result<Histories, Rejection> {
        self.with_record(|update, record| {
            let load = |abandoned: &AbandonedRecord| {
                descriptors::load(update, abandoned.volume).map(|descriptor| AbandonedVolume {
                    number: abandoned.number,
                    descriptor,
                    leaving: abandoned.abandonment,
                })
            };
            Ok(Histories {
                left: record.abandoned.iter().map(load).collect::<Result<_, _>>()?,
                present: stored_volume(update, record)?,
                refusal: record.refusal.clone(),
            })
        })
    }

    /// Stores the plan of the first volume, unless there is a plan already. It conflicts with an existing volume.
    pub(crate) fn plan(&self, plan: &str) -> Result<StoredVolume, Rejection> {
        self.with_record(|update, record| {
            require(record.volume.is_none())?;
            if record.plan.is_none() {
                record.plan = Some(descriptors::write(update, None, plan)?);
            }
            stored_volume(update, record)
        })
    }

    /// Turns the plan into the first volume.
    pub(crate) fn create(&self, epoch: u64, descriptor: &str) -> Result<ClusterRecord, Rejection> {
        self.with_record(|update, record| {
            require(record.epoch == epoch && record.volume.is_none())?;
            record.volume = Some(descriptors::write(update, record.plan.take(), descriptor)?);
            record.revision += 1;
            Ok(record.clone())
        })
    }

    /// Takes the next epoch, unless an instance other than `writer` is named or the last epoch is not `after`.
    pub(crate) fn take_epoch(&self, writer: Option<&str>, after: Option<u64>) -> Result<StoredVolume, Rejection> {
        self.with_record(|update, record| {
            if let Some(named) = record.writer.as_ref().filter(|named| writer != Some(&named.name)) {
                return Err(Rejection::OtherWriter(named.name.clone()));
            }
            require(after.is_none_or(|after| after == record.epoch))?;
            record.epoch = next_epoch(update)?;
            record.revision += 1;
            stored_volume(update, record)
        })
    }

    /// Replaces the descriptor, if the cluster is still at this epoch and revision.
    pub(crate) fn compare_and_swap(
        &self,
        epoch: u64,
        revision: u64,
        next: NextDescriptor<'_>,
    ) -> Result<ClusterRecord, Rejection> {
        self.with_record(|update, record| {
            require((record.epoch, record.revision) == (epoch, revision))?;
            let volume = record.volume.ok_or(Rejection::Conflict)?;
            record.volume = Some(match next {
                NextDescriptor::Text(text) => descriptors::write(update, Some(volume), text)?,
                NextDescriptor::Patch(patch) => descriptors::change(update, volume, patch)?,
            });
            record.revision += 1;
            Ok(record.clone())
        })
    }

    /// Stores the plan of a fork, and discards another one that an earlier attempt has left.
    pub(crate) fn plan_fork(&self, epoch: u64, plan: &str) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.epoch == epoch)?;
            if let Some(earlier) = record.fork {
                if descriptors::load(update, earlier)? == plan {
                    return Ok(());
                }
                discarded::add(update, earlier)?;
            }
            record.fork = Some(descriptors::write(update, None, plan)?);
            record.fork_progress = None;
            Ok(())
        })
    }

    pub(crate) fn set_fork_progress(&self, epoch: u64, progress: &str) -> Result<(), Rejection> {
        self.with_record(|_, record| {
            require(record.epoch == epoch && record.fork.is_some())?;
            record.fork_progress = Some(progress.to_owned());
            Ok(())
        })
    }

    /// The plan and the progress of the fork, if it has any.
    pub(crate) fn unfinished_fork(&self) -> Result<Option<(String, String)>, Rejection> {
        self.with_record(|update, record| match record.fork.zip(record.fork_progress.clone()) {
            Some((fork, progress)) => Ok(Some((descriptors::load(update, fork)?, progress))),
            None => Ok(None),
        })
    }

    /// Makes the planned fork the cluster's volume, which completes a pending backtrack. `abandonment` describes the
    /// previous volume, and must be present exactly if there is one.
    pub(crate) fn adopt_fork(
        &self,
        epoch: u64,
        descriptor: &str,
        abandonment: Option<Abandonment>,
    ) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.epoch == epoch && record.fork.is_some())?;
            require(record.volume.is_some() == abandonment.is_some())?;
            let fork = descriptors::write(update, record.fork.take(), descriptor)?;
            if let Some((volume, abandonment)) = record.volume.replace(fork).zip(abandonment) {
                record.abandoned.push(AbandonedRecord {
                    number: update.increment(keys::NUMBER_COUNTER)?,
                    volume,
                    abandonment,
                });
            }
            if ABANDONED_VOLUMES_MAX < record.abandoned.len() {
                let mut earlier = record.abandoned[..ABANDONED_VOLUMES_MAX].iter();
                let index = earlier.position(|one| one.abandonment.upgrade_epoch.is_none());
                discarded::add(update, record.abandoned.remove(index.unwrap_or(0)).volume)?;
            }
            record.fork_progress = None;
            record.backtrack = None;
            record.revision += 1;
            Ok(())
        })
    }

    /// Discards the planned fork and refuses a pending backtrack.
    pub(crate) fn abandon_fork(&self, epoch: u64, why: &str) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.epoch == epoch)?;
            record.fork_progress = None;
            if let Some(fork) = record.fork.take() {
                discarded::add(update, fork)?;
            }
            if record.backtrack.take().is_some() {
                record.refusal = Some(why.to_owned());
            }
            Ok(())
        })
    }

    /// Stores a request for a backtrack. It conflicts with a pending one.
    pub(crate) fn request_backtrack(&self, request: &Backtrack) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.backtrack.is_none())?;
            record.refusal = None;
            record.backtrack = Some(Backtrack {
                number: update.increment(keys::NUMBER_COUNTER)?,
                ..request.clone()
            });
            Ok(())
        })
    }

    /// Replaces the descriptor of an abandoned volume if it is still `before`. It conflicts with a pending backtrack,
    /// which may need the segments that it has read of.
    pub(crate) fn change_abandoned(&self, number: u64, before: &str, descriptor: &str) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.backtrack.is_none())?;
            let abandoned = record.abandoned.iter_mut().find(|abandoned| abandoned.number == number);
            let abandoned = abandoned.ok_or(Rejection::Conflict)?;
            require(descriptors::load(update, abandoned.volume)? == before)?;
            abandoned.volume = descriptors::write(update, Some(abandoned.volume), descriptor)?;
            Ok(())
        })
    }

    /// Discards an abandoned volume. It conflicts with a pending backtrack, which may need the volume.
    pub(crate) fn discard_abandoned(&self, number: u64) -> Result<(), Rejection> {
        self.with_record(|update, record| {
            require(record.backtrack.is_none())?;
            if let Some(index) = record.abandoned.iter().position(|abandoned| abandoned.number == number) {
                discarded::add(update, record.abandoned.remove(index).volume)?;
            }
            Ok(())
        })
    }

    /// Names the writer, unless an instance other than itself and the one that it `replaces` is named. Every start of a
    /// writer repeats its claim, which writes nothing.
    pub(crate) fn set_writer(&self, writer: &Instance, replaces: Option<&str>) -> Result<(), Rejection> {
        self.with_record(|_, record| match record.writer.replace(writer.clone()) {
            Some(named) if named.name != writer.name && replaces != Some(&named.name) => {
                Err(Rejection::OtherWriter(named.name))
            }
            _ => Ok(()),
        })
    }

    /// Gives the writer its address in `addresses`. Returns the writer if its address has changed.
    pub(crate) fn correct_writer(&self, addresses: &BTreeMap<String, String>) -> Result<Option<Instance>, StoreError> {
        update(self.store, |update| {
            let mut record = self.find(update)?.unwrap_or_default();
            let Some(writer) = &mut record.writer else {
                return Ok(None);
            };
            match addresses.get(&writer.name) {
                Some(address) if *address != writer.address => writer.address.clone_from(address),
                _ => return Ok(None),
            }
            update.put(keys::cluster_state(self.key), &record);
            Ok(record.writer)
        })
    }

    pub(crate) fn set_retention_seconds(&self, seconds: u64) -> Result<(), Rejection> {
        self.with_record(|_, record| {
            record.retention_seconds = Some(seconds);
            Ok(())
        })
    }

    pub(crate) fn set_backup_hold(&self, hold: Option<BackupHold>) -> Result<(), Rejection> {
        self.with_record(|_, record| {
            record.backup_hold = hold;
            Ok(())
        })
    }

    /// The record, and the segments that are to be replaced on each node.
    pub(crate) fn desired_state(&self) -> Result<(ClusterRecord, BTreeMap<String, Vec<String>>), Rejection> {
        self.with_record(|update, record| Ok((record.clone(), self.read_replacements(update)?)))
    }

    /// Sets or clears the list of the cluster's segments that are to be replaced on a node.
    pub(crate) fn set_replacements(&self, node: &str, segments: Option<&[String]>) -> Result<(), Rejection> {
        self.with_record(|update, _| {
            self.delete_replacements(update, node)?;
            for (key, value) in segments.map_or(Vec::new(), |segments| replacement_entries(self.key, node, segments)) {
                update.put_text(key, value);
            }
            Ok(())
        })
    }

    fn read_replacements(&self, update: &Update<'_>) -> Result<BTreeMap<String, Vec<String>>, StoreError> {
        let mut by_node: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for entry in update.store.read(&keys::replacements(self.key))?.entries {
            let node = replacement_node(&entry.key).ok_or_else(|| StoreError::entry(&entry.key, "it names no node"))?;
            let chunk: Vec<String> = decode(&entry.key, &entry.value)?;
            by_node.entry(node.to_owned()).or_default().extend(chunk);
        }
        Ok(by_node)
    }

    fn delete_replacements(&self, update: &mut Update<'_>, node: &str) -> Result<(), StoreError> {
        for entry in update.store.read(&keys::replacements(self.key))?.entries {
            if replacement_node(&entry.key) == Some(node) {
                update.delete(entry.key);
            }
        }
        Ok(())
    }
}

/// Clears a node's replacement lists in all clusters.
pub(crate) fn forget_replacements(store: &dyn Store, node: &str) -> Result<(), Rejection> {
    let entries = store.read(keys::CLUSTERS)?.entries;
    let of_node = entries
        .iter()
        .filter(|entry| replacement_node(&entry.key) == Some(node));
    for key in of_node.filter_map(|entry| entry.key.split('/').nth(1)) {
        Cluster::new(store, key)?.set_replacements(node, None)?;
    }
    Ok(())
}

fn stored_volume(update: &Update<'_>, record: &ClusterRecord) -> Result<StoredVolume, Rejection> {
    let load = |id: Option<_>| id.map(|id| descriptors::load(update, id)).transpose();
    Ok(StoredVolume {
        descriptor: load(record.volume)?,
        plan: load(record.plan)?,
        ..record.summary()
    })
}
