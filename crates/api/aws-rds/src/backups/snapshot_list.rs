//! Derives the DB cluster snapshots from their records, the clusters' queues and the clusters' repositories.
//!
//! A snapshot that the command line has created has no record while its cluster exists. Its identifier is `CLUSTER:NAME`.
//!
//! Invariant: queues, records and repositories are read in this order, so a snapshot that has just been taken is not mistaken for a
//! failed or a removed one.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{ApiError, Host, refuse};
use control_api::backups::Snapshot;

use super::repository::Repository;
use super::tables::{DISPOSALS, Origin, Owner, Place, SNAPSHOTS, SnapshotRecord, SnapshotStatus};
use crate::model::backup_tasks::StoredUrl;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::tag_sets;
use crate::model::tasks::Task;

/// The most snapshots that the API records, including deleted ones whose space is not free yet.
const SNAPSHOTS_MAX: usize = 1000;

/// Snapshots by their identifiers.
pub(super) type Snapshots = BTreeMap<String, SnapshotRecord>;

/// The snapshots that a request needs.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    All,
    /// At least those of the cluster with this name.
    Cluster(&'a str),
    /// Only the one with this identifier.
    Snapshot(&'a str),
}

pub(super) fn load(host: &Host, scope: Scope<'_>) -> Result<Snapshots> {
    let mut snapshots = with_removed(host, scope, |repository| repository.snapshots_if_reachable(host))?;
    snapshots.retain(|_, snapshot| snapshot.status != SnapshotStatus::Deleted);
    Ok(snapshots)
}

/// The identifier and the state of the snapshot with this identifier or ARN.
pub(crate) fn find(host: &Host, reference: &str) -> Result<(String, SnapshotRecord)> {
    let name = Kind::Snapshot.name_in(host, reference);
    let identifier = if name.contains(':') {
        name.to_owned()
    } else {
        name.to_ascii_lowercase()
    };
    load(host, Scope::Snapshot(&identifier))?
        .pop_first()
        .ok_or_else(|| Kind::Snapshot.not_found(name))
}

/// The same for a snapshot that is to be read, with its place.
pub(crate) fn find_available(host: &Host, reference: &str) -> Result<(String, SnapshotRecord, Place)> {
    let (identifier, snapshot) = find(host, reference)?;
    match snapshot.available_place().cloned() {
        Some(place) => Ok((identifier, snapshot, place)),
        None => Err(invalid_state(&identifier, snapshot.status)),
    }
}

pub(super) fn invalid_state(identifier: &str, status: SnapshotStatus) -> anyhow::Error {
    let message = format!(
        "DBClusterSnapshot {identifier} is not available; its status is {}.",
        control_api::word(&status)
    );
    ApiError::new("InvalidDBClusterSnapshotStateFault", message).into()
}

pub(super) fn already_exists(identifier: &str) -> anyhow::Error {
    let message =
        format!("Cannot create the cluster snapshot because one with the identifier {identifier} already exists.");
    ApiError::new("DBClusterSnapshotAlreadyExistsFault", message).into()
}

/// Refuses an identifier that a new snapshot cannot have.
pub(super) fn require_room(host: &Host, identifier: &str) -> Result<()> {
    match with_removed(host, Scope::Snapshot(identifier), |repository| {
        repository.snapshots_if_reachable(host)
    })?
    .get(identifier)
    {
        Some(removed) if removed.status == SnapshotStatus::Deleted => forget(host, identifier, removed)?,
        Some(_) => return Err(already_exists(identifier)),
        None => {}
    }
    if SNAPSHOTS_MAX <= SNAPSHOTS.list(host)?.len() + DISPOSALS.list(host)?.len() {
        refuse!(
            "SnapshotQuotaExceeded",
            "Cannot create more than {SNAPSHOTS_MAX} manual snapshots."
        );
    }
    Ok(())
}

/// Makes the records agree with a cluster's repository, because they alone describe it once the cluster is removed.
pub(super) fn record_all(host: &Host, url: &StoredUrl, owner: Owner) -> Result<()> {
    let mut snapshots = with_removed(host, Scope::All, |one| {
        (one.url == *url).then(|| one.snapshots_or_warn(host)).flatten()
    })?;
    snapshots.retain(|_, snapshot| snapshot.place.as_ref().is_some_and(|place| place.url == *url));
    snapshots
        .values_mut()
        .for_each(|snapshot| snapshot.origin.owner = owner);
    snapshots
        .iter()
        .try_for_each(|(identifier, snapshot)| match snapshot.status {
            SnapshotStatus::Deleted => forget(host, identifier, snapshot),
            _ if identifier.contains(':') => SNAPSHOTS.update(host, identifier, |stored| {
                *stored = Some(snapshot.clone());
                Ok(())
            }),
            _ => snapshot.save(host, identifier),
        })
}

/// Deletes the record of a snapshot that the command line has removed.
fn forget(host: &Host, identifier: &str, removed: &SnapshotRecord) -> Result<()> {
    match SNAPSHOTS.update(host, identifier, |stored| {
        Ok(stored.take_if(|stored| stored.id == removed.id))
    })? {
        Some(_) => tag_sets::delete(host, Kind::Snapshot, identifier),
        None => Ok(()),
    }
}

/// A recorded snapshot that its repository lacks has the status `Deleted`. If `list` returns `None`, the records stand.
fn with_removed(
    host: &Host,
    scope: Scope<'_>,
    list: impl Fn(&Repository<'_>) -> Option<Vec<Snapshot>>,
) -> Result<Snapshots> {
    let (only, owner) = match scope {
        Scope::All => (None, None),
        Scope::Cluster(name) => (None, Some(name.to_owned())),
        Scope::Snapshot(identifier) => {
            let recorded = SNAPSHOTS.get(host, identifier)?.map(|snapshot| snapshot.origin.cluster);
            let prefix = identifier.split_once(':').map(|(cluster, _)| cluster.to_owned());
            (Some(identifier), recorded.or(prefix))
        }
    };
    let inventory = Inventory::of_list(host, owner.as_deref())?;
    let (mut snapshots, disposals) = (SNAPSHOTS.list(host)?, DISPOSALS.list(host)?);
    merge_queues(host, &mut snapshots, &inventory)?;
    for cluster in &inventory.clusters {
        if (only.is_none() || owner.as_ref() == Some(&cluster.name))
            && let Some(repository) = Repository::of(cluster)?
            && let Some(mut listed) = list(&repository)
        {
            listed.retain(|one| {
                !disposals
                    .values()
                    .any(|(place, _)| place.url == repository.url && place.name == one.name)
            });
            merge_repository(
                &mut snapshots,
                &SnapshotRecord::creating("", Origin::of(host, cluster)?),
                &repository.url,
                listed,
            );
        }
    }
    snapshots.retain(|identifier, snapshot| {
        only.is_none_or(|only| only == identifier) && inventory.covers(&snapshot.origin.cluster)
    });
    Ok(snapshots)
}

/// A final snapshot has a task before it has a record. An incomplete snapshot without a task has failed.
fn merge_queues(host: &Host, snapshots: &mut Snapshots, inventory: &Inventory) -> Result<()> {
    let mut queued = Vec::new();
    for cluster in &inventory.clusters {
        for task in cluster.record.pending(None) {
            if let Task::CreateSnapshot { identifier, id } = task {
                queued.push(id);
                snapshots
                    .entry(identifier.clone())
                    .or_insert(SnapshotRecord::creating(id, Origin::of(host, cluster)?));
            }
        }
    }
    for snapshot in snapshots.values_mut() {
        match (snapshot.status, queued.contains(&&snapshot.id)) {
            (SnapshotStatus::Creating, false) => snapshot.status = SnapshotStatus::Failed,
            // It must not be deleted while its task can still be repeated.
            (_, true) => snapshot.status = SnapshotStatus::Creating,
            _ => {}
        }
    }
    Ok(())
}

/// Compares the records with what a repository lists. `template` describes the repository's cluster.
fn merge_repository(snapshots: &mut Snapshots, template: &SnapshotRecord, url: &StoredUrl, mut listed: Vec<Snapshot>) {
    let status_of = |one: &Snapshot| {
        if one.is_damaged {
            SnapshotStatus::Failed
        } else {
            SnapshotStatus::Available
        }
    };
    for snapshot in snapshots.values_mut() {
        let Some(place) = snapshot.place.as_ref().filter(|place| place.url == *url) else {
            continue;
        };
        let is_complete = snapshot.status == SnapshotStatus::Available;
        let index = listed
            .iter()
            .position(|one| one.name == place.name && (one.at == snapshot.at || !is_complete));
        let found = index.map(|index| listed.swap_remove(index));
        if is_complete {
            snapshot.status = found.as_ref().map_or(SnapshotStatus::Deleted, status_of);
            found.iter().for_each(|one| snapshot.origin.note_encryption(one));
        }
    }
    for one in listed {
        let identifier = format!("{}:{}", template.origin.cluster, one.name);
        let mut origin = template.origin.clone();
        origin.note_encryption(&one);
        snapshots.entry(identifier).or_insert(SnapshotRecord {
            id: one.at.0.to_string(),
            origin,
            status: status_of(&one),
            at: one.at,
            bytes: one.bytes,
            place: Some(Place {
                url: url.clone(),
                name: one.name,
            }),
            ..template.clone()
        });
    }
}

#[cfg(test)]
mod tests {
    use control_api::time::Time;

    use super::*;

    #[test]
    fn the_repository_decides_which_complete_snapshots_exist() {
        use SnapshotStatus::{Available, Creating};
        let origin = Origin {
            cluster: "shop".to_owned(),
            ..Origin::default()
        };
        let template = SnapshotRecord::creating("", origin);
        let recorded = [
            ("damaged", "here", Available),
            ("far", "there", Available),
            ("new", "here", Creating),
            ("replaced", "here", Available),
        ];
        let mut snapshots = Snapshots::from(recorded.map(|(name, url, status)| {
            let place = Some(Place {
                url: StoredUrl(url.to_owned()),
                name: name.to_owned(),
            });
            (
                name.to_owned(),
                SnapshotRecord {
                    place,
                    status,
                    at: Time::of_micros(1),
                    ..template.clone()
                },
            )
        }));
        let listed = [("damaged", 1), ("new", 2), ("replaced", 2)].map(|(name, at_us)| Snapshot {
            name: name.to_owned(),
            at: Time::of_micros(at_us),
            bytes: 0,
            is_damaged: name == "damaged",
            is_encrypted: false,
            master_key: None,
        });
        merge_repository(&mut snapshots, &template, &StoredUrl("here".to_owned()), listed.into());
        let found = snapshots
            .iter()
            .map(|(identifier, one)| format!("{identifier} {}", control_api::word(&one.status)));
        assert_eq!(
            Vec::from_iter(found),
            [
                "damaged failed",
                "far available",
                "new creating",
                "replaced deleted",
                "shop:replaced available"
            ]
        );
    }
}
