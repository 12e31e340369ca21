//! The records under `keys/` in the metadata store, and their synchronization with a host's key file.
//!
//! Invariant: a record is deleted only if the store records its cluster's removal, never because the cluster is absent.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use cluster_records::events;
use cluster_records::layout::Layout;
use cluster_records::records::{self, explain};
use control_api::clusters::Event;
use key_service::{KeyAccess, MasterKey};
use metadata_store::volumes::VolumeLister;
use metadata_store::{MAIN_CLUSTER, Store, Transaction};

use crate::wrapped_keys::file::{KeyFile, owner_of};
use crate::wrapped_keys::generated;
use crate::wrapped_keys::record::{KeyRecord, KeyVersion};
use crate::wrapped_keys::source::KeySource;

/// The owner follows each of these prefixes.
const CLUSTERS: &str = "keys/clusters/";
const REMOVED: &str = "keys/removed/";
const DEFAULT: &str = "keys/default";

/// Merges the file and the store in both directions, and returns the revision after which a change calls for another merge.
pub fn synchronize(home: &Layout, store: &dyn Store, lister: &mut VolumeLister, file: &mut KeyFile) -> Result<u64> {
    // The order matters: a removal is recorded after its volumes are discarded, and a volume is planned after its cluster and
    // its keys exist.
    let removals = store.read(REMOVED).map_err(explain)?;
    let volumes = lister.list(store).map_err(explain)?;
    let (main, stored) = (owner_of(home)?, read(store)?);
    let removed = BTreeSet::from_iter(removals.entries.iter().map(|entry| &entry.key[REMOVED.len()..]));

    file.is_missing = false;
    file.merge(&stored);
    note_volumes(file, &volumes, &main, &removed);
    for owner in Vec::from_iter(file.clusters.keys().cloned()) {
        let (key, record) = (format!("{CLUSTERS}{owner}"), &file.clusters[&owner]);
        if !removed.contains(owner.as_str()) {
            if stored.get(&owner) != Some(record) {
                records::update(store, &key, |stored| Ok(stored.replace(record.merged(stored.as_ref()))))?;
            }
        } else if !may_have_segments(file, &owner) {
            records::delete(store, &[key])?;
            file.clusters.remove(&owner);
        }
    }
    Ok(removals.revision)
}

/// Records that a cluster was removed. The agents delete its keys once its segments are gone.
pub fn record_removal(store: &dyn Store, owner: &str) -> Result<()> {
    records::update(store, &format!("{REMOVED}{owner}"), |mark| Ok(mark.replace(true))).map(drop)
}

/// Replaces a cluster's record with one version, together with an event. Returns `false` if its keys are no longer those of `before`.
pub fn replace(
    store: &dyn Store,
    owner: &str,
    before: Option<&KeyRecord>,
    next: KeyVersion,
    event: &Event,
) -> Result<bool> {
    let (key, next) = (format!("{CLUSTERS}{owner}"), KeyRecord::from(next));
    let names =
        |record: &KeyRecord| Vec::from_iter(record.versions().map(|version| (version.active(), version.revision)));
    loop {
        let (stored, revision) = records::get::<KeyRecord>(store, &key)?.unzip();
        if stored.as_ref().map(names) != before.map(names) || stored.as_ref() == Some(&next) {
            return Ok(false);
        }
        let mut transaction = Transaction {
            expect: vec![(key.clone(), revision.unwrap_or(0))],
            put: vec![(key.clone(), serde_json::to_string(&next.merged(stored.as_ref()))?)],
            delete: Vec::new(),
        };
        events::add(&mut transaction, event)?;
        if records::try_commit(store, &transaction)?.is_some() {
            return Ok(true);
        }
    }
}

/// The master key for requests of the AWS API and the console that name none.
pub fn default_key(store: &dyn Store) -> Result<Option<KeySource>> {
    Ok(records::get(store, DEFAULT)?.map(|(source, _)| source))
}

/// The default master key. If there is none, a generated one becomes the default.
pub fn default_or_generated_key(home: &Layout) -> Result<KeySource> {
    let store = home.store()?;
    if let Some(source) = default_key(&store)? {
        return Ok(source);
    }
    let existing = generated::list(home)?.pop();
    let id = existing.clone().map_or_else(|| generated::create(home), Ok)?;
    let source = KeySource {
        master: MasterKey::Generated(id.clone()),
        access: KeyAccess::default(),
    };
    let default = records::update(&store, DEFAULT, |stored| {
        Ok(stored.get_or_insert_with(|| source.clone()).clone())
    })?;
    if default != source && existing.is_none() {
        generated::discard(home, &id)?;
    }
    Ok(default)
}

/// Sets or unsets that key.
pub fn set_default_key(store: &dyn Store, source: Option<&KeySource>) -> Result<()> {
    records::update(store, DEFAULT, |stored| Ok(std::mem::replace(stored, source.cloned()))).map(drop)
}

/// All records by their owners.
pub fn read(store: &dyn Store) -> Result<BTreeMap<String, KeyRecord>> {
    let entries = records::read(store, CLUSTERS)?.into_iter();
    entries
        .map(|entry| Ok((entry.key[CLUSTERS.len()..].to_owned(), records::parse(&entry)?)))
        .collect()
}

/// The current keys of the clusters that were not removed, by their owners.
pub fn of_existing_clusters(store: &dyn Store) -> Result<BTreeMap<String, KeyVersion>> {
    let mut stored = read(store)?;
    for removal in records::read(store, REMOVED)? {
        stored.remove(&removal.key[REMOVED.len()..]);
    }
    Ok(stored
        .into_iter()
        .map(|(owner, record)| (owner, record.current))
        .collect())
}

/// A volume never changes its owner. One that is merely absent stays, because the store may have gone back in time.
fn note_volumes(file: &mut KeyFile, listed: &BTreeMap<String, Option<String>>, main: &str, removed: &BTreeSet<&str>) {
    let discarded = std::mem::take(&mut file.discarded);
    file.volumes.retain(|volume, owner| {
        listed.contains_key(volume) || !(discarded.contains(volume) || removed.contains(owner.as_str()))
    });
    for (volume, cluster) in listed {
        if let Some(cluster) = cluster.as_deref().map(cluster_records::writer_slots::owner) {
            let owner = if cluster == MAIN_CLUSTER { main } else { cluster };
            file.volumes.entry(volume.clone()).or_insert_with(|| owner.to_owned());
        } else {
            file.discarded.insert(volume.clone());
        }
    }
}

fn may_have_segments(file: &KeyFile, owner: &str) -> bool {
    let has_unknown_owner = |volume: &String| !file.volumes.contains_key(volume);
    file.volumes.values().any(|other| other == owner) || file.discarded.iter().any(has_unknown_owner)
}
