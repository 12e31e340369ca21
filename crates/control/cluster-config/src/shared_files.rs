//! The settings files and secrets that all hosts share through the metadata store.
//!
//! Operators edit the files on any host. Each host remembers the versions that it has last synchronized, and compares them with its
//! files and with the store.
//!
//! Invariants:
//! - A host publishes a file only on top of the version from which it was derived.
//! - A local change that loses against a concurrent one is kept in `config/conflicts`, and is reported until that copy is deleted.
//! - One process of a host at a time exchanges a cluster's files. It runs as the owner of the directory.

mod exchange;
mod local;
mod record;
#[cfg(test)]
mod tests;
mod version;

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::records;
use control_api::{error, fail, require};
use daemon_clients::wait::Wait;
use metadata_store::{Connection, Store};

use exchange::{Exchange, Synchronized};
pub use local::{
    BACKUP_SETTINGS, BACKUP_TOKENS, CREDENTIALS, INTEGRATIONS, PASSWORD, PASSWORD_ROTATION, PENDING_PASSWORD,
};
use local::{HOSTS_SCOPE, LocalFiles};
use record::Index;

/// The holder of the lock may be waiting for a store that does not answer.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// Publishes the files that were changed on this host, and writes those that other hosts have changed. For the top directory this
/// includes the files that belong to no cluster. Returns whether this host has the cluster's complete files.
pub fn synchronize(layout: &Layout, cluster: &Cluster) -> Result<bool> {
    synchronize_through(layout, cluster, |store| store)
}

/// The same for a periodic task, which may leave another host's latest change to its next round.
pub fn follow(layout: &Layout, cluster: &Cluster) -> Result<bool> {
    synchronize_through(layout, cluster, Connection::recent)
}

fn synchronize_through(layout: &Layout, cluster: &Cluster, consistency: fn(Connection) -> Connection) -> Result<bool> {
    let Some(hosts) = Hosts::load(layout)? else {
        return Ok(true);
    };
    let (store, _lock) = (consistency(layout.store()?), lock(layout)?);
    if layout.is_home() {
        let files = LocalFiles::of_hosts(layout, hosts.own == FIRST_HOST);
        Exchange::new(&store, &files, &hosts.own).run()?;
    }
    // The folder may have passed to another cluster while this call waited for the lock.
    let latest = Cluster::load(layout)?;
    if latest.identity.id != cluster.identity.id || latest.stage() == Stage::Removed {
        return Ok(false);
    }
    Exchange::new(&store, &LocalFiles::of_cluster(layout, &latest), &hosts.own).run()
}

/// Whether this host has created the cluster's files, or has received them at some time. It does not ask the store.
pub fn is_complete(layout: &Layout, cluster: &Cluster) -> Result<bool> {
    let files = LocalFiles::of_cluster(layout, cluster);
    Ok(Hosts::load(layout)?.is_none() || Synchronized::load(&files)?.is_complete(&files)?)
}

/// Changes one of a cluster's files in the store, and only then on this host. `change` gets the latest content. After an error of
/// the store, the change may still appear.
pub fn update(layout: &Layout, name: &str, change: impl Fn(Option<&[u8]>) -> Result<Option<Vec<u8>>>) -> Result<()> {
    let hosts = Hosts::load(layout)?.context(error!(InvalidState, "this directory has no other hosts"))?;
    let (store, _lock, cluster) = (layout.store()?, lock(layout)?, Cluster::load(layout)?);
    Exchange::new(&store, &LocalFiles::of_cluster(layout, &cluster), &hosts.own).update(name, change)
}

/// The same for a secret, on one host or several.
pub fn update_secret(
    layout: &Layout,
    name: &str,
    change: impl Fn(Option<&[u8]>) -> Result<Option<Vec<u8>>>,
) -> Result<()> {
    if Hosts::load(layout)?.is_some() {
        return update(layout, name, change);
    }
    let (_lock, cluster) = (lock(layout)?, Cluster::load(layout)?);
    let files = LocalFiles::of_cluster(layout, &cluster);
    let content = change(files.read(name).with_context(|| format!("read {name}"))?.as_deref())?;
    require!(
        content.as_ref().map_or(0, Vec::len) <= record::CONTENTS_BYTES_MAX,
        LimitExceeded,
        "{name} would be too large"
    );
    files.write(name, content.as_deref())
}

/// The secrets of this cluster.
#[derive(Debug)]
pub struct ClusterSecrets(pub Layout);

impl compute::secrets::Secrets for ClusterSecrets {
    fn create(&self, name: &str, content: &[u8]) -> std::io::Result<()> {
        update_secret(&self.0, name, |present| Ok(Some(present.unwrap_or(content).to_vec())))
            .map_err(std::io::Error::other)
    }
}

/// Replaces a settings file in that way, unless its content is no longer `previous`.
pub(crate) fn replace(layout: &Layout, name: &str, previous: &[u8], next: &[u8]) -> Result<()> {
    update(layout, name, |latest| {
        require!(local::to_local(layout, latest.unwrap_or_default()) == previous, Busy, "{name} was changed meanwhile"; "try again");
        Ok(Some(local::to_shared(layout, next)))
    })
}

/// One sentence for each file that differs between the hosts, or has lost a change to a conflict.
pub fn differences(layout: &Layout, cluster: &Cluster) -> Result<Vec<String>> {
    let Some(hosts) = Hosts::load(layout)? else {
        return Ok(Vec::new());
    };
    let (store, mut sentences) = (layout.store()?, Vec::new());
    for scope in [HOSTS_SCOPE, &cluster.identity.id] {
        for (host, problems) in Index::read(&store, scope)?.problems {
            if hosts.members.contains_key(&host) {
                sentences.extend(problems.iter().map(|problem| format!("on {host}, {problem}")));
            }
        }
    }
    Ok(sentences)
}

/// The version of each of a cluster's files, without its secrets. `None` if the files are not shared.
pub(crate) fn versions(store: &dyn Store, id: &str) -> Result<Option<BTreeMap<String, u64>>> {
    let index = Index::read(store, id)?;
    let existing = index.files.iter().filter(|(_, version)| version.digest.is_some());
    let named = existing.map(|(name, version)| (local::path_of(name).to_owned(), version.number));
    let public = named.filter(|(name, _)| !name.starts_with("secrets/"));
    Ok(index.exists().then(|| public.collect()))
}

/// The content of one of a cluster's files in the store.
pub fn stored(store: &dyn Store, id: &str, name: &str) -> Result<Option<Vec<u8>>> {
    Ok(record::read_contents(store, id)?.remove(name))
}

/// Deletes the records of a cluster that was removed.
pub fn forget(store: &dyn Store, id: &str) -> Result<()> {
    records::delete(store, &record::keys(id))
}

/// The key of a record, together with that of its index if it holds the contents of shared files.
pub(crate) fn with_index(key: &str) -> Vec<String> {
    let both = record::keys(key.split('/').nth(1).unwrap_or_default());
    if both[1] == key {
        both.into()
    } else {
        vec![key.to_owned()]
    }
}

fn lock(layout: &Layout) -> Result<File> {
    let path = layout.directory().join("run/settings.lock");
    let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    let wait = Wait::up_to(LOCK_TIMEOUT);
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) if wait.pause() => {}
            Err(TryLockError::WouldBlock) => {
                fail!(Unavailable, "an earlier synchronization of the settings is waiting for the metadata store";
                    "`borealis status` shows whether the store is available")
            }
            Err(TryLockError::Error(error)) => return Err(error).with_context(|| format!("lock {}", path.display())),
        }
    }
}
