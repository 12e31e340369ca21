//! Lists, creates, removes, copies and shares snapshots.

use anyhow::Result;
use archive::ArchiveError;
use backup_service::protocol::{Request, ask};
use backup_service::{explain, random};
use cluster_config::setup::additional::check_spelling;
use control_api::backups::{
    CopySnapshot, CreateSnapshot, ListSnapshots, RemoveSnapshot, SHARE_SECONDS_MAX, ShareSnapshot, Snapshot,
    SnapshotChanged, SnapshotCopied, SnapshotShared,
};
use control_api::time::Time;
use control_api::{Plan, require};
use jiff::{SignedDuration, Timestamp};
use object_store::{LINK_SECONDS_MAX, Location};
use units::ByteCount;

use super::repository::{Repository, backed_up, create_destination};
use crate::context::{Change, Context, Query};

const _: () = assert!(SHARE_SECONDS_MAX == LINK_SECONDS_MAX);

impl Query for ListSnapshots {
    fn run(self, context: &Context<'_>) -> Result<Vec<Snapshot>> {
        let catalog = Repository::open(context, self.url.as_deref(), &self.store)?.existing_catalog()?;
        catalog.unread.iter().for_each(|lost| context.warn(lost.to_string()));
        let describe = |snapshot: &archive::Snapshot| Snapshot {
            name: snapshot.name.clone(),
            at: Time::of_micros(snapshot.at_us),
            bytes: snapshot.bytes,
            is_damaged: catalog.damage.affects(snapshot),
        };
        Ok(catalog.manifest.snapshots.iter().map(describe).collect())
    }
}

impl Change for CreateSnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let ((layout, settings), name) = (backed_up(context)?, &self.name);
        check_spelling("snapshot", name)?;
        ask(&layout, &Request::Report)?;
        archive::require_room(&Repository::own(context)?.catalog()?, name).map_err(explain)?;
        Ok(Plan::new(format!(
            "create the snapshot {name} in {}",
            settings.location
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotChanged> {
        let ((layout, settings), name) = (backed_up(context)?, self.name);
        check_spelling("snapshot", &name)?;
        if ask(&layout, &Request::Report)?.spans.is_empty() {
            context.note("waiting for the first base backup; `borealis backup` shows its progress");
        }
        ask(&layout, &Request::CreateSnapshot(name.clone()))?;
        let url = settings.location.to_string();
        Ok(SnapshotChanged { name, url })
    }
}

impl Change for RemoveSnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let ((layout, settings), name) = (backed_up(context)?, &self.name);
        ask(&layout, &Request::Report)?;
        Repository::own(context)?.catalog()?.snapshot(name).map_err(explain)?;
        let plan = Plan::new(format!("remove the snapshot {name} from {}", settings.location));
        Ok(plan.with_consequence(
            "The snapshot is deleted permanently. Its state cannot be restored unless it is within the backup's retention period.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotChanged> {
        let ((layout, settings), name) = (backed_up(context)?, self.name);
        ask(&layout, &Request::RemoveSnapshot(name.clone()))?;
        let url = settings.location.to_string();
        Ok(SnapshotChanged { name, url })
    }
}

impl Change for CopySnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let snapshot = Repository::source(context, self.from.as_deref())?.restorable_snapshot(&self.name)?;
        let destination = Repository::open(context, Some(&self.url), &self.store)?;
        archive::require_destination(&destination.catalog()?, &snapshot).map_err(explain)?;
        let (name, size, url) = (&self.name, ByteCount(snapshot.bytes), destination.location);
        Ok(Plan::new(format!("copy the snapshot {name} ({size}) to {url}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotCopied> {
        let source = Repository::source(context, self.from.as_deref())?;
        let snapshot = source.restorable_snapshot(&self.name)?;
        create_destination(context, &self.url, &self.store)?;
        let destination = Repository::open(context, Some(&self.url), &self.store)?;
        let mut progress = |done: u64| context.progress("copied", done.min(snapshot.bytes), snapshot.bytes);
        archive::copy_snapshot(&*source.store, &snapshot, &*destination.store, &mut progress).map_err(explain)?;
        Ok(SnapshotCopied {
            name: self.name,
            url: destination.location.to_string(),
            bytes: snapshot.bytes,
        })
    }
}

impl Change for ShareSnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        shareable(context, self)?;
        let name = &self.name;
        Ok(Plan::new(format!(
            "create a link that gives anybody who has it all data of the snapshot {name}"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotShared> {
        let ((repository, snapshot), now) = (shareable(context, &self)?, Timestamp::now());
        let validity = (now.as_second().unsigned_abs(), self.valid_seconds);
        let link = archive::share_snapshot(&*repository.store, &snapshot, validity, random()?).map_err(explain)?;
        Ok(SnapshotShared {
            name: self.name,
            link,
            expires_at: Time(now + SignedDuration::from_secs(self.valid_seconds.cast_signed())),
        })
    }
}

fn shareable(context: &Context<'_>, request: &ShareSnapshot) -> Result<(Repository, archive::Snapshot)> {
    require!(
        (1..=SHARE_SECONDS_MAX).contains(&request.valid_seconds),
        InvalidArgument,
        "a link must be valid for 1 to {SHARE_SECONDS_MAX} seconds"
    );
    let repository = Repository::own(context)?;
    let snapshot = repository.restorable_snapshot(&request.name)?;
    if matches!(repository.location, Location::Folder(_)) {
        return Err(explain(ArchiveError::NoLinks));
    }
    let access = backed_up(context)?.1.access;
    if access.has_expiring_key() || access.credential_source.is_some() {
        context.warn("the link stops working earlier if the temporary credentials that signed it expire");
    }
    Ok((repository, snapshot))
}
