//! Copies and shares snapshots. Both pass on only the data of the snapshot's moment.

use anyhow::Result;
use archive::{ArchiveError, Catalog, Keys, Lease, PlanWriter};
use backup_service::live_data::LiveData;
use backup_service::{envelopes, explain, random};
use control_api::backups::{CopySnapshot, SHARE_SECONDS_MAX, ShareSnapshot, SnapshotCopied, SnapshotShared};
use control_api::time::Time;
use control_api::{Plan, require};
use encryption::{DataKey, KeySet};
use jiff::{SignedDuration, Timestamp};
use object_store::{LINK_SECONDS_MAX, Location};
use units::ByteCount;
use units::injected_bugs::is_injected;

use super::repository::{Repository, create_destination};
use crate::backup_keys::{self, GivenKeys};
use crate::context::{Change, Context};

const _: () = assert!(SHARE_SECONDS_MAX == LINK_SECONDS_MAX);

/// A snapshot in its repository.
struct Source {
    repository: Repository,
    catalog: Catalog,
    snapshot: archive::Snapshot,
    plan: archive::Plan,
}

/// The keys with which a snapshot is read, and those with which it is written again.
struct Rewriting {
    readable: Vec<DataKey>,
    written: Option<Keys>,
}

impl Source {
    fn open(repository: Repository, name: &str) -> Result<Source> {
        let catalog = repository.catalog()?;
        Ok(Source {
            plan: repository.snapshot_plan(&catalog, name)?,
            snapshot: catalog.snapshot(name).map_err(explain)?.clone(),
            repository,
            catalog,
        })
    }

    /// It is written with its cluster's active key, also if re-encryption has not reached it yet. A copy keeps its own key.
    fn keys(&self, context: &Context<'_>, given: &GivenKeys) -> Result<Rewriting> {
        let mut needed = self.plan.keys();
        needed.insert(
            self.catalog
                .active_key()
                .filter(|_| !self.catalog.manifest.is_of_copies),
        );
        let wrapped = self.catalog.envelopes_for(needed);
        let readable = given.unwrap(context.home, &wrapped, false)?.keys;
        let written = wrapped.into_iter().next().and_then(|envelope| {
            let active = readable
                .iter()
                .find(|key| Some(&key.id()) == envelope.keys.first())?
                .clone();
            Some(Keys::new(
                &KeySet {
                    active,
                    older: Vec::new(),
                },
                envelope,
            ))
        });
        Ok(Rewriting { readable, written })
    }

    fn write(&self, context: &Context<'_>, readable: &[DataKey], writer: PlanWriter<'_>) -> Result<archive::Plan> {
        let data = LiveData {
            store: &*self.repository.store,
            plan: &self.plan,
            keys: readable,
        };
        let total_bytes = self.snapshot.bytes;
        data.write(writer, &|done| {
            context.progress("copied", done.min(total_bytes), total_bytes)
        })
    }

    /// Gives an error of a repository its code. An object that is missing may have been replaced by re-encryption.
    fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match error.downcast::<ArchiveError>() {
            Ok(ArchiveError::Missing(_)) if self.was_reencrypted() => explain(ArchiveError::Reencrypted),
            Ok(error) => explain(error),
            Err(other) => other,
        }
    }

    fn was_reencrypted(&self) -> bool {
        let (before, catalog) = (&self.snapshot, self.repository.catalog());
        catalog.is_ok_and(|catalog| {
            (catalog.snapshot(&before.name)).is_ok_and(|now| now.at_us == before.at_us && now.plan != before.plan)
        })
    }
}

/// The source, the destination and the keys of a copy that can begin.
fn prepare_copy(context: &Context<'_>, request: &CopySnapshot) -> Result<(Source, Repository, Rewriting)> {
    let given = GivenKeys::parse(context.home, request.backup_key.as_ref(), request.key.as_ref())?;
    let source = Source::open(Repository::source(context, request.from.as_deref())?, &request.name)?;
    let mut keys = source.keys(context, &given)?;
    if !context.is_dry_run {
        create_destination(context, &request.url, &request.store)?;
    }
    let destination = Repository::open(context, Some(&request.url), &request.store)?;
    let copies = destination.catalog()?;
    archive::require_destination(&copies, &source.snapshot).map_err(explain)?;
    if let Some(target) = &given.target {
        keys.written = Some(backup_keys::for_copy(context.home, target, &copies, &keys.readable)?);
    }
    let master = match given.target {
        Some(target) => Some(target.master),
        None => envelopes::master_key(&source.catalog, &[keys.written.as_ref().map(Keys::active)].into())?,
    };
    master.iter().try_for_each(|master| {
        daemon_clients::keys::generated::require_exported(context.home, master, &destination.location)
    })?;
    Ok((source, destination, keys))
}

impl Change for CopySnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (source, destination, _) = prepare_copy(context, self)?;
        let (name, size, url) = (&self.name, ByteCount(source.snapshot.bytes), destination.location);
        let under = (self.key.as_ref()).map_or(String::new(), |master| format!(", encrypted under {}", master.key));
        Ok(Plan::new(format!("copy the snapshot {name} ({size}) to {url}{under}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotCopied> {
        loop {
            let (source, destination, keys) = prepare_copy(context, &self)?;
            let target = (&*destination.store, keys.written.as_ref());
            match archive::copy_snapshot(&source.snapshot, target, |writer| {
                source.write(context, &keys.readable, writer)
            }) {
                Err(error)
                    if matches!(error.downcast_ref(), Some(ArchiveError::Missing(_))) && source.was_reencrypted() => {}
                Err(error) => return Err(source.explain(error)),
                Ok(copy) => {
                    return Ok(SnapshotCopied {
                        name: self.name,
                        url: destination.location.to_string(),
                        bytes: copy.bytes,
                    });
                }
            }
        }
    }
}

impl Change for ShareSnapshot {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        prepare_share(context, self)?;
        let name = &self.name;
        Ok(Plan::new(format!(
            "create a link that gives anybody who has it all data of the snapshot {name}"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<SnapshotShared> {
        let (source, keys) = prepare_share(context, &self)?;
        let (store, lease) = (&*source.repository.store, Lease(random()?));
        let share = |plan: archive::Plan| {
            let (now, master_key) = (Timestamp::now(), envelopes::master_key(&source.catalog, &plan.keys())?);
            let validity = (now.as_second().unsigned_abs(), self.valid_seconds);
            anyhow::Ok(SnapshotShared {
                name: self.name.clone(),
                link: archive::share_plan(store, plan, validity, random()?)?,
                master_key: master_key.map(String::from),
                expires_at: Time(now + SignedDuration::from_secs(self.valid_seconds.cast_signed())),
            })
        };
        let Some(keys) = keys else {
            return share(source.plan.clone()).map_err(|error| source.explain(error));
        };
        lease
            .renew(store, Timestamp::now().as_microsecond().unsigned_abs())
            .map_err(explain)?;
        let writer = PlanWriter::of_share(store, keys.written.as_ref(), lease.0).map_err(Into::into);
        let shared = writer
            .and_then(|writer| source.write(context, &keys.readable, writer))
            .and_then(share);
        if let Err(error) = lease.release(store) {
            context.warn(format!(
                "the repository keeps expired objects until a lease has expired: {error}"
            ));
        }
        shared.map_err(|error| source.explain(error))
    }
}

/// The snapshot, and its keys unless it is a copy, whose objects can be shared as they are.
fn prepare_share(context: &Context<'_>, request: &ShareSnapshot) -> Result<(Source, Option<Rewriting>)> {
    require!(
        (1..=SHARE_SECONDS_MAX).contains(&request.valid_seconds),
        InvalidArgument,
        "a link must be valid for 1 to {SHARE_SECONDS_MAX} seconds"
    );
    let source = Source::open(
        Repository::open(context, request.url.as_deref(), &request.store)?,
        &request.name,
    )?;
    if matches!(source.repository.location, Location::Folder(_)) {
        return Err(explain(ArchiveError::NoLinks));
    }
    let access = &source.repository.access;
    if access.has_expiring_key() || access.credential_source.is_some() {
        context.warn("the link stops working earlier if the temporary credentials that signed it expire");
    }
    let is_rewritten = !source.plan.is_of_copy() && !is_injected("shared-history");
    let keys = is_rewritten.then(|| source.keys(context, &GivenKeys::default()));
    let keys = keys.transpose()?;
    Ok((source, keys))
}
