//! The coordinator's work that belongs to no cluster's queue: copies, exports, and freeing the space of deleted backups.
//!
//! Invariant: nothing is removed from a repository while a recorded restore, copy or export is still to read from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use api_service::Host;

use super::exports::{self, EXPORTS, ExportStatus};
use super::tables::{DISPOSALS, RETAINED, SNAPSHOTS, SnapshotStatus};
use super::{automated, snapshot_steps, wakeup};
use crate::model::backup_tasks::StoredUrl;
use crate::model::inventory::Inventory;
use crate::model::tasks::Status;

const BUSY_PAUSE: Duration = Duration::from_secs(1);
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// Other hosts record work without waking this one.
const SHARED_PAUSE: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// When each failed removal was last tried, and the pause until its next attempt.
#[derive(Default)]
struct Retries(BTreeMap<String, (Instant, Duration)>);

pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    let mut retries = Retries::default();
    repeat(host, "backup-transfers", transfer)?;
    repeat(host, "backup-cleanup", move |host| {
        Ok(cancel_exports(host)? | clean_up(host, &mut retries)?)
    })
}

/// Runs `work` on the coordinator. It returns whether it has found anything to do.
fn repeat(
    host: &Arc<Host>,
    name: &'static str,
    mut work: impl FnMut(&Host) -> Result<bool> + Send + 'static,
) -> Result<()> {
    let (mut seen, mut pause) = (0, BUSY_PAUSE);
    host.every(name, Duration::ZERO, move |host| {
        seen = wakeup::wait(host, seen, pause);
        pause = SHARED_PAUSE;
        if host.is_coordinator() {
            pause = match work(host)? {
                true => BUSY_PAUSE,
                false if host.home.hosts_file().exists() => SHARED_PAUSE,
                false => IDLE_PAUSE,
            };
        }
        Ok(())
    })
}

/// Copies and exports run one at a time, which bounds their memory.
fn transfer(host: &Host) -> Result<bool> {
    for (identifier, snapshot) in SNAPSHOTS.list(host)? {
        if snapshot.status == SnapshotStatus::Copying {
            snapshot_steps::copy(host, &identifier, snapshot)?;
        }
    }
    let waiting = EXPORTS
        .list(host)?
        .into_iter()
        .filter(|(_, export)| export.ended_at.is_none());
    match waiting.min_by_key(|(_, export)| export.started_at) {
        Some((identifier, export)) => exports::run(host, &identifier, &export).map(|()| true),
        None => Ok(false),
    }
}

fn cancel_exports(host: &Host) -> Result<bool> {
    let mut canceled = EXPORTS.list(host)?;
    canceled.retain(|_, export| export.status == ExportStatus::Canceling);
    canceled
        .values()
        .try_for_each(|export| exports::interrupt(host, export))?;
    Ok(!canceled.is_empty())
}

fn clean_up(host: &Host, retries: &mut Retries) -> Result<bool> {
    let (mut disposals, mut retained) = (DISPOSALS.list(host)?, RETAINED.list(host)?);
    retries
        .0
        .retain(|id, _| disposals.contains_key(id) || retained.contains_key(id));
    disposals.retain(|id, _| retries.is_due(id));
    retained.retain(|id, _| retries.is_due(id));
    let mut is_busy = !disposals.is_empty() || retries.0.values().any(|(_, pause)| *pause < IDLE_PAUSE);
    if disposals.is_empty() && retained.is_empty() {
        return Ok(is_busy);
    }
    let inventory = Inventory::load(host)?;
    let in_use = repositories_in_use(host, &inventory)?;
    for (id, (place, owner)) in disposals.iter().filter(|(_, (place, _))| !in_use.contains(&place.url)) {
        retries.note(
            id,
            snapshot_steps::remove(host, &inventory, place, *owner).and_then(|()| DISPOSALS.delete(host, id)),
        );
    }
    for (id, backup) in &retained {
        let cluster = inventory
            .clusters
            .iter()
            .find(|cluster| cluster.record.resource_id == *id);
        match cluster.map(|cluster| cluster.status()) {
            Some(Status::Deleting) => is_busy = true,
            // The deletion has failed, so the cluster keeps its backup.
            Some(_) => drop(RETAINED.update(host, id, |stored| {
                Ok(stored.take_if(|stored| stored.expires_at == backup.expires_at))
            })?),
            None if !backup.has_expired() => {}
            None if in_use.contains(&backup.url) => is_busy = true,
            None => {
                is_busy = true;
                retries.note(
                    id,
                    snapshot_steps::prune(host, &backup.url, backup.origin.owner, None)
                        .and_then(|()| RETAINED.delete(host, id)),
                );
            }
        }
    }
    Ok(is_busy)
}

fn repositories_in_use(host: &Host, inventory: &Inventory) -> Result<BTreeSet<StoredUrl>> {
    let mut urls =
        BTreeSet::from_iter(automated::pending_restores(inventory).filter_map(|restore| restore.url.clone()));
    let copies = SNAPSHOTS
        .list(host)?
        .into_values()
        .filter(|snapshot| snapshot.status == SnapshotStatus::Copying);
    urls.extend(copies.filter_map(|snapshot| Some(snapshot.copy_of?.1.url)));
    let exports = EXPORTS
        .list(host)?
        .into_values()
        .filter(|export| export.ended_at.is_none());
    urls.extend(exports.map(|export| export.source.url));
    Ok(urls)
}

impl Retries {
    fn is_due(&self, id: &str) -> bool {
        self.0
            .get(id)
            .is_none_or(|(tried_at, pause)| *pause <= tried_at.elapsed())
    }

    /// One repository's failure does not keep the others from being cleaned up.
    fn note(&mut self, id: &str, outcome: Result<()>) {
        if let Err(error) = outcome {
            tracing::warn!(error = format!("{error:#}"), "backup.cleanup_postponed");
            let pause = self.0.get(id).map_or(BUSY_PAUSE, |(_, pause)| *pause);
            self.0
                .insert(id.to_owned(), (Instant::now(), RETRY_PAUSE_MAX.min(2 * pause)));
        }
    }
}
