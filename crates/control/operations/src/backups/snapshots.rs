//! Lists, creates, removes, copies and shares snapshots.

use anyhow::Result;
use archive::{ArchiveError, Keys};
use backup_service::protocol::{Request, ask};
use backup_service::{envelopes, explain, random};
use cluster_config::setup::additional::check_spelling;
use control_api::backups::{
    CopySnapshot, CreateSnapshot, ListSnapshots, RemoveSnapshot, SHARE_SECONDS_MAX, ShareSnapshot, Snapshot,
    SnapshotChanged, SnapshotCopied, SnapshotShared,
};
use control_api::time::Time;
use control_api::{Plan, require};
use encryption::DataKey;
use jiff::{SignedDuration, Timestamp};
use object_store::{LINK_SECONDS_MAX, Location};
use units::ByteCount;

use super::repository::{Repository, backed_up, create_destination};
use crate::backup_keys::{self, GivenKeys};
use crate::context::{Change, Context, Query};

const _: () = assert!(SHARE_SECONDS_MAX == LINK_SECONDS_MAX);

impl Query for ListSnapshots {
    fn run(self, context: &Context<'_>) -> Result<Vec<Snapshot>> {
        let catalog = Repository::open(context, self.url.as_deref(), &self.store)?.existing_catalog()?;
        catalog.unread.iter().for_each(|lost| context.warn(lost.to_string()));
        let describe = |snapshot: &archive::Snapshot| {
            Ok(Snapshot {
                name: snapshot.name.clone(),
                at: Time::of_micros(snapshot.at_us),
                bytes: snapshot.bytes,
                is_damaged: catalog.damage.affects(snapshot),
                is_encrypted: !snapshot.keys.contains(&None),
                master_key: envelopes::master_key(&catalog, snapshot)?.map(String::from),
            })
        };
        catalog.manifest.snapshots.iter().map(describe).collect()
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

/// A copy that can begin.
struct Copying {
    source: Repository,
    destination: Repository,
    snapshot: archive::Snapshot,
    plan: archive::Plan,
    /// If it is re-encrypted, the keys with which it is read and written.
    keys: Option<(Vec<DataKey>, Keys)>,
}

impl Copying {
    fn prepare(context: &Context<'_>, request: &CopySnapshot) -> Result<Copying> {
        let given = GivenKeys::parse(context.home, request.backup_key.as_ref(), request.key.as_ref())?;
        require!(given.backup.is_none() || given.target.is_some(), InvalidArgument, "a copy needs --backup-key only to be re-encrypted";
            "add --key, or omit it");
        let source = Repository::source(context, request.from.as_deref())?;
        let catalog = source.catalog()?;
        let plan = source.snapshot_plan(&catalog, &request.name)?;
        let (snapshot, readable) = match given.target {
            Some(_) => (
                catalog.snapshot(&request.name),
                given
                    .unwrap(context.home, &catalog.envelopes_for(plan.keys()), false)?
                    .keys,
            ),
            None => (archive::transferable_snapshot(&catalog, &request.name), Vec::new()),
        };
        let snapshot = snapshot.map_err(explain)?.clone();
        if !context.is_dry_run {
            create_destination(context, &request.url, &request.store)?;
        }
        let destination = Repository::open(context, Some(&request.url), &request.store)?;
        let copies = destination.catalog()?;
        archive::require_destination(&copies, &snapshot).map_err(explain)?;
        let keys = given
            .target
            .map(|target| backup_keys::for_copy(context.home, &target, &copies, &readable));
        Ok(Copying {
            source,
            destination,
            snapshot,
            plan,
            keys: keys.transpose()?.map(|keys| (readable, keys)),
        })
    }
}

impl Change for CopySnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let copying = Copying::prepare(context, self)?;
        let (name, size, url) = (
            &self.name,
            ByteCount(copying.snapshot.bytes),
            copying.destination.location,
        );
        let under = self
            .key
            .as_ref()
            .map_or(String::new(), |master| format!(", encrypted under {}", master.key));
        Ok(Plan::new(format!("copy the snapshot {name} ({size}) to {url}{under}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotCopied> {
        let Copying {
            source,
            destination,
            snapshot,
            plan,
            keys,
        } = Copying::prepare(context, &self)?;
        let (from, to) = (&*source.store, &*destination.store);
        let mut progress = |done: u64| context.progress("copied", done.min(snapshot.bytes), snapshot.bytes);
        let copied = match &keys {
            Some((readable, keys)) => {
                archive::reencrypt_snapshot((from, readable), (&snapshot, plan), (to, keys), &mut progress)
            }
            None => archive::copy_snapshot(from, &self.name, to, &mut progress),
        };
        copied.map_err(explain)?;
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
        let ((repository, master_key), now) = (shareable(context, &self)?, Timestamp::now());
        let validity = (now.as_second().unsigned_abs(), self.valid_seconds);
        let link = archive::share_snapshot(&*repository.store, &self.name, validity, random()?).map_err(explain)?;
        Ok(SnapshotShared {
            name: self.name,
            link,
            master_key,
            expires_at: Time(now + SignedDuration::from_secs(self.valid_seconds.cast_signed())),
        })
    }
}

/// The repository, and the snapshot's master key.
fn shareable(context: &Context<'_>, request: &ShareSnapshot) -> Result<(Repository, Option<String>)> {
    require!(
        (1..=SHARE_SECONDS_MAX).contains(&request.valid_seconds),
        InvalidArgument,
        "a link must be valid for 1 to {SHARE_SECONDS_MAX} seconds"
    );
    let repository = Repository::open(context, request.url.as_deref(), &request.store)?;
    let catalog = repository.catalog()?;
    repository.snapshot_plan(&catalog, &request.name)?;
    let snapshot = archive::transferable_snapshot(&catalog, &request.name).map_err(explain)?;
    if matches!(repository.location, Location::Folder(_)) {
        return Err(explain(ArchiveError::NoLinks));
    }
    let access = &repository.access;
    if access.has_expiring_key() || access.credential_source.is_some() {
        context.warn("the link stops working earlier if the temporary credentials that signed it expire");
    }
    Ok((repository, envelopes::master_key(&catalog, snapshot)?.map(String::from)))
}
