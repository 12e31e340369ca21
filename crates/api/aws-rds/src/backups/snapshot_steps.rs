//! Takes, copies and removes the Borealis snapshots behind DB cluster snapshots. Every function can be repeated.

use anyhow::{Context, Result};
use api_service::Host;
use api_service::errors::code_of;
use cluster_records::events;
use control_api::backups::{
    CopySnapshot, CreateSnapshot, PruneRepository, RememberStore, RemoveSnapshot, StoreOptions,
};
use control_api::clusters::{Event, SourceKind};
use control_api::{ErrorCode, error};

use super::repository::Repository;
use super::settings::{RETENTION_DAYS_DEFAULT, set_retention};
use super::snapshot_list::already_exists;
use super::tables::{DISPOSALS, Origin, Owner, Place, SNAPSHOTS, SnapshotRecord, SnapshotStatus};
use crate::model::aspect::Step;
use crate::model::backup_tasks::StoredUrl;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::tag_sets;

/// Takes the snapshot. A cluster without a backup gets one first.
pub(crate) fn create(step: &Step<'_>, identifier: &str, id: &str) -> Result<()> {
    let (host, mut snapshot) = (step.host, claim(step, identifier, id)?);
    if Repository::of(step.cluster)?.is_none() {
        set_retention(step, RETENTION_DAYS_DEFAULT)?;
    }
    let repository = Repository::of(step.cluster)?.context(error!(Busy, "the backup was stopped meanwhile"))?;
    remember_store(step, &repository)?;
    let place = match snapshot.place.take().filter(|place| place.url == repository.url) {
        Some(place) => place,
        None => choose_place(step, &repository, identifier, id)?,
    };
    let name = place.name.clone();
    (snapshot.place, snapshot.origin) = (Some(place), Origin::of(host, step.cluster)?);
    snapshot.save(host, identifier)?;
    tolerate(
        ErrorCode::AlreadyExists,
        step.run(CreateSnapshot { name: name.clone() }),
    )?;
    let taken = repository.snapshots(host)?.into_iter().find(|one| one.name == name);
    let taken = taken
        .context(error!(NotFound, "the repository does not have the new snapshot"; "`borealis backup` shows why"))?;
    (snapshot.status, snapshot.at, snapshot.bytes) = (SnapshotStatus::Available, taken.at, taken.bytes);
    snapshot.origin.note_encryption(&taken);
    snapshot.save(host, identifier)?;
    announce(
        host,
        &snapshot.origin.cluster,
        identifier,
        "snapshot-created",
        "Manual cluster snapshot created",
    )
}

/// Keeps a bucket's credentials, which the removal of the cluster would delete.
pub(super) fn remember_store(step: &Step<'_>, repository: &Repository<'_>) -> Result<()> {
    if repository.url.0.starts_with("s3:") {
        step.run(RememberStore)?;
    }
    Ok(())
}

/// Copies the objects of a snapshot whose status is `Copying`.
pub(super) fn copy(host: &Host, identifier: &str, mut snapshot: SnapshotRecord) -> Result<()> {
    let ((_, from), to) = snapshot
        .copy_of
        .clone()
        .zip(snapshot.place.clone())
        .context("a copy has no places")?;
    let request = CopySnapshot {
        name: from.name,
        from: Some(from.url.absolute(&host.home)),
        url: to.url.absolute(&host.home),
        store: StoreOptions::stored(),
        key: snapshot.copy_key.clone(),
        backup_key: None,
    };
    let (status, kind, message) = match host.run(None, request) {
        Ok(_) => (
            SnapshotStatus::Available,
            "snapshot-copied",
            "Cluster snapshot copied".to_owned(),
        ),
        Err(error) => (SnapshotStatus::Failed, "snapshot-copy-failed", format!("{error:#}")),
    };
    snapshot.status = status;
    snapshot.save(host, identifier)?;
    announce(host, &snapshot.origin.cluster, identifier, kind, &message)
}

/// Removes a snapshot from its repository. It fails with `Busy` while a restored cluster still reads from there.
pub(super) fn remove(host: &Host, inventory: &Inventory, place: &Place, owner: Owner) -> Result<()> {
    for cluster in &inventory.clusters {
        if Repository::of(cluster)?.is_some_and(|repository| repository.url == place.url) {
            let removed = host.run(
                Some(&cluster.name),
                RemoveSnapshot {
                    name: place.name.clone(),
                },
            );
            // `NotFound` can also mean that the cluster or its backup has just been removed.
            return match Repository::of(cluster)? {
                Some(_) => tolerate(ErrorCode::NotFound, removed),
                None => removed.map(drop),
            };
        }
    }
    prune(host, &place.url, owner, Some(&place.name))
}

/// Deletes a snapshot, or else the history, from a repository to which no cluster is backed up.
pub(super) fn prune(host: &Host, stored: &StoredUrl, owner: Owner, snapshot: Option<&String>) -> Result<()> {
    let url = stored.absolute(&host.home);
    if !owner.permits(host, stored)? {
        tracing::warn!(url, "backup.kept: the repository may belong to another directory");
        return Ok(());
    }
    let request = PruneRepository {
        url: url.clone(),
        store: StoreOptions::stored(),
        snapshots: Vec::from_iter(snapshot.cloned()),
        drops_history: snapshot.is_none(),
    };
    match host.run(None, request) {
        Ok(pruned) if pruned.is_deferred => Err(error!(Busy, "a restore or a share link may still read {url}").into()),
        pruned => tolerate(ErrorCode::NotFound, pruned),
    }
}

/// Records an event about a snapshot.
pub(super) fn announce(host: &Host, cluster: &str, identifier: &str, kind: &str, message: &str) -> Result<()> {
    events::record(
        &host.home.store()?,
        &Event::now(cluster, kind, message).about(SourceKind::Snapshot, identifier),
    )
}

/// The snapshot's record, which a final snapshot gets only now.
fn claim(step: &Step<'_>, identifier: &str, id: &str) -> Result<SnapshotRecord> {
    let (host, cluster) = (step.host, step.cluster);
    if cluster.record.copies_tags && SNAPSHOTS.get(host, identifier)?.is_none() {
        tag_sets::replace(host, Kind::Snapshot, identifier, &cluster.tags(None))?;
    }
    SNAPSHOTS.update(host, identifier, |stored| {
        match stored.get_or_insert(SnapshotRecord::creating(id, Origin::of(host, cluster)?)) {
            own if own.id == id => Ok(own.clone()),
            _ => Err(already_exists(identifier)),
        }
    })
}

/// The Borealis snapshot is named like the identifier, unless the repository has that name or is about to lose it.
fn choose_place(step: &Step<'_>, repository: &Repository<'_>, identifier: &str, id: &str) -> Result<Place> {
    let place = Place {
        url: repository.url.clone(),
        name: identifier.to_owned(),
    };
    let is_disposed = DISPOSALS
        .list(step.host)?
        .values()
        .any(|(disposed, _)| *disposed == place);
    let is_taken = match step.host.plan(
        Some(&step.cluster.name),
        CreateSnapshot {
            name: place.name.clone(),
        },
    ) {
        Err(error) if code_of(&error) == Some(ErrorCode::AlreadyExists) => true,
        planned => planned.map(|_| is_disposed)?,
    };
    Ok(if is_taken {
        Place {
            name: format!("{identifier:.40}-{id}"),
            ..place
        }
    } else {
        place
    })
}

/// An earlier attempt may have done the work.
fn tolerate<T>(code: ErrorCode, result: Result<T>) -> Result<()> {
    match result {
        Err(error) if code_of(&error) != Some(code) => Err(error),
        _ => Ok(()),
    }
}
