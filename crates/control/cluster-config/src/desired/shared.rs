//! The desired state on several hosts, where any host changes it and every host renders it.
//!
//! Invariants:
//! - Every write raises the cluster's generation by compare-and-swap.
//! - The writer's name in the store overrides the roles in the instances' records, which follow later.
//! - A host deletes a cluster's folder only if the store records the removal, never because the cluster is absent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::hosts::{self, Host};
use cluster_records::layout::{Additional, Cluster, FIRST_NAME, InstanceEntry, Layout, Stage, StorageEntry};
use cluster_records::records::{self, explain};
use control_api::{Error, ErrorCode, require};
use metadata_store::{MAIN_CLUSTER, Snapshot, Store, Transaction, writers};

use super::{Desired, PREFIX, Stored, prefix_of};

/// The id of a removed cluster follows.
const REMOVED: &str = "hosts/removed-clusters/";
/// How often a change is tried while other hosts keep changing the same cluster.
const ATTEMPTS_MAX: usize = 10;
/// Everything is read again after this time, because a recovered store may have lower revisions.
const CACHE_AGE_MAX: Duration = Duration::from_secs(5);

/// What the store says about all hosts and clusters.
pub struct View {
    /// When the reading began. A change that was committed earlier is included.
    pub read_at: Instant,
    /// The hosts by name.
    pub members: BTreeMap<String, Host>,
    /// The clusters by id.
    pub clusters: BTreeMap<String, Desired>,
    /// The ids of the clusters that were removed.
    pub removed: BTreeSet<String>,
    writers: BTreeMap<String, String>,
}

/// Reads views, and transfers only the prefixes that have changed.
#[derive(Default)]
pub struct Watcher {
    cache: BTreeMap<&'static str, (Instant, Snapshot)>,
    /// The store's revision at the beginning of the last view.
    revision: u64,
}

/// Changes the latest desired state of a cluster, and returns it with the result of `change`, which may be called repeatedly.
/// The agents then write the cluster's files.
pub fn update<T>(layout: &Layout, change: impl FnMut(&mut Cluster) -> Result<T>) -> Result<(Cluster, T)> {
    update_in(&layout.store()?, layout, &Cluster::load(layout)?, change)
}

/// Records that a cluster was removed, so that a host that was away does not publish it again.
pub fn record_removal(store: &dyn Store, id: &str) -> Result<()> {
    let transaction = Transaction {
        put: vec![(format!("{REMOVED}{id}"), true.to_string())],
        ..Transaction::default()
    };
    records::commit(store, &transaction).map(drop)
}

/// The same as [`update`], in this store and with this host's file.
pub fn update_in<T>(
    store: &dyn Store,
    layout: &Layout,
    file: &Cluster,
    mut change: impl FnMut(&mut Cluster) -> Result<T>,
) -> Result<(Cluster, T)> {
    let (id, name, mut attempts) = (&file.identity.id, layout.name(), 0);
    loop {
        let writers = writers::names(&records::read(store, writers::PREFIX)?).map_err(explain)?;
        let (named, stored) = (writers.get(&key_of(layout)), Stored::read(store, id)?);
        let desired = stored.decode()?;
        let is_removed = desired.is_none() && records::get::<bool>(store, &format!("{REMOVED}{id}"))?.is_some();
        require!(!is_removed, NotFound, "{name} was removed"; "`borealis cluster list` shows the clusters");
        let rendered = desired.and_then(|desired| desired.render(file, named.map(String::as_str)));
        let mut cluster = rendered.unwrap_or_else(|| file.clone());
        let outcome = change(&mut cluster)?;
        cluster.generation += 1;
        attempts += 1;
        match stored.replace(store, name, &cluster).map_err(Error::from) {
            Ok(()) => return Ok((cluster, outcome)),
            Err(error) if error.code == ErrorCode::Busy && attempts < ATTEMPTS_MAX => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn key_of(layout: &Layout) -> String {
    layout.key().unwrap_or_else(|| MAIN_CLUSTER.to_owned())
}

impl View {
    /// The instance that the store names as a cluster's writer.
    pub fn writer_of(&self, layout: &Layout) -> Option<&str> {
        self.writers.get(&key_of(layout)).map(String::as_str)
    }
}

impl Watcher {
    /// Returns when anything in the store has changed since the last view, or after the timeout.
    pub fn wait(&self, store: &dyn Store, timeout: Duration) -> Result<()> {
        store.wait("", self.revision, timeout).map_err(explain)?;
        Ok(())
    }

    /// The present view.
    pub fn read(&mut self, store: &dyn Store) -> Result<View> {
        let read_at = Instant::now();
        // The names come first: a successor is recorded before it is named, so the clusters then include it.
        let states = store.read(writers::PREFIX).map_err(explain)?;
        self.revision = states.revision;
        let mut clusters = BTreeMap::new();
        let entries = &self.snapshot(store, PREFIX)?.entries;
        for entries in entries.chunk_by(|one, next| id_in(&one.key) == id_in(&next.key)) {
            let id = id_in(&entries[0].key);
            let prefix = prefix_of(id) + "cluster/";
            let entries = Vec::from_iter(entries.iter().filter(|entry| entry.key.starts_with(&prefix)).cloned());
            clusters.extend(
                Stored { prefix, entries }
                    .decode()?
                    .map(|desired| (id.to_owned(), desired)),
            );
        }
        let removed = self.snapshot(store, REMOVED)?.entries.iter();
        Ok(View {
            read_at,
            clusters,
            removed: removed.map(|entry| entry.key[REMOVED.len()..].to_owned()).collect(),
            members: hosts::decode_members(&self.snapshot(store, hosts::MEMBERS)?.entries)?,
            writers: writers::names(&states.entries).map_err(explain)?,
        })
    }

    fn snapshot(&mut self, store: &dyn Store, prefix: &'static str) -> Result<&Snapshot> {
        let is_current = match self.cache.get(prefix) {
            Some((at, cached)) if at.elapsed() < CACHE_AGE_MAX && cached.revision <= self.revision => {
                cached.revision == self.revision
                    || !store.wait(prefix, cached.revision, Duration::ZERO).map_err(explain)?
            }
            _ => false,
        };
        if !is_current {
            self.cache
                .insert(prefix, (Instant::now(), store.read(prefix).map_err(explain)?));
        }
        let (_, snapshot) = self.cache.get_mut(prefix).expect("it is current, or was just read");
        snapshot.revision = snapshot.revision.max(self.revision);
        Ok(snapshot)
    }
}

fn id_in(key: &str) -> &str {
    key.split('/').nth(1).unwrap_or_default()
}

impl Desired {
    /// What a host needs to create the cluster's folder. It is `None` for `main` and for a cluster that is being removed.
    pub fn additional(&self) -> Option<&Additional> {
        let additional = self.head.additional.as_ref();
        additional.filter(|additional| additional.name != FIRST_NAME && additional.stage != Stage::Removed)
    }

    /// A host's file with this state, and with `named` as the writer. `None` means that the file is newer than the store.
    pub fn render(&self, file: &Cluster, named: Option<&str>) -> Option<Cluster> {
        let mut cluster = self.merged_into(file.clone());
        let lacks_writer = named.is_some_and(|named| !cluster.set_writer(named));
        // A single host replaces its writer without raising the generation, and may do so just before it invites another.
        let has_unpublished_writer = lacks_writer && file.writer().map(|writer| writer.name.as_str()) == named;
        let is_newer = (self.head.generation, false) < (file.generation, has_unpublished_writer);
        (!is_newer).then_some(cluster)
    }

    /// A host's file with this state. The host keeps the ports that it has chosen.
    pub fn merged_into(&self, file: Cluster) -> Cluster {
        let node = |wanted: &StorageEntry| {
            let is_same = |one: &&StorageEntry| (&one.name, &one.host) == (&wanted.name, &wanted.host);
            let port = file.storage.iter().find(is_same).unwrap_or(wanted).port;
            StorageEntry { port, ..wanted.clone() }
        };
        let instance = |wanted: &InstanceEntry| {
            let is_same = |one: &&InstanceEntry| (&one.identity.id, &one.host) == (&wanted.identity.id, &wanted.host);
            let port = file.instances.iter().find(is_same).unwrap_or(wanted).port;
            InstanceEntry { port, ..wanted.clone() }
        };
        Cluster {
            generation: self.head.generation,
            has_deletion_protection: self.head.has_deletion_protection,
            identity: self.head.identity.clone(),
            engine: self.head.engine,
            major: self.head.major,
            is_stopped: self.head.is_stopped,
            scaling: self.head.scaling,
            writers: self.head.writers,
            further: self.head.additional.clone(),
            port: self.head.port,
            reader_port: self.head.reader_port,
            endpoints: self.endpoints.clone(),
            allow: self.head.allow.clone(),
            exposure: self.head.exposure.clone(),
            storage: self.head.storage.iter().map(node).collect(),
            instances: self.instances.iter().map(instance).collect(),
            successors: self.head.successors.clone(),
            ..file
        }
    }
}
