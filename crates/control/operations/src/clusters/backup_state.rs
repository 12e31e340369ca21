//! The state of a backup that a restore begins with.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use archive::{ArchiveError, Catalog, Plan, Wanted, WrappedKeys};
use backup_service::protocol::{self, Request};
use backup_service::restore::VolumeRestore;
use backup_service::{config, error_code, explain, random};
use cluster_config::description::Description;
use cluster_config::engines::Files;
use cluster_records::backup::{self, BackupSource};
use cluster_records::engine_name::Series;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use cluster_records::restrictions::Restrictions;
use compute::fork::Forking;
use control_api::clusters::{JobProgress, RestoreSource};
use control_api::encryption::MasterKeyOptions;
use control_api::membership::HostRole;
use control_api::time::{RecoveryTarget, Time};
use control_api::{Error, error, require};
use daemon_clients::agent_protocol::{AgentRequest, ask, ask_host};
use daemon_clients::keys::{self, KeySource};
use jiff::SignedDuration;
use object_store::{Access, Location, Route, Store};
use serde::{Deserialize, Serialize};
use timeline::Doubt;
use units::{Lsn, VolumeId};
use volume::VolumeDescriptor;

use crate::backup_keys::GivenKeys;
use crate::context::Context;
use crate::times::{of_micros, shown, shown_from, warn_of_doubt};
use crate::{propagation, stores};

/// Names a state of a backup so that another process finds it again. It holds credentials.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Choice {
    source: BackupSource,
    snapshot: Option<String>,
    at: Option<RecoveryTarget>,
    fetch_first: bool,
    /// The epoch and the LSN of the state that was found.
    found: Option<(u64, u64)>,
    #[serde(default)]
    keys: GivenKeys,
}

/// A state that a backup has.
pub(crate) struct BackupState {
    restore: VolumeRestore,
    /// The volume of the backup's newest state, if that was looked up.
    newest_volume: Option<VolumeId>,
    /// The names of the repository's snapshots, if they were looked up.
    snapshots: Vec<String>,
    pub(super) choice: Choice,
    pub(super) series: Series,
    /// Its settings files.
    pub(super) files: Files,
}

/// A plan, its store, and the envelopes of its keys.
type Opened = (Plan, Arc<dyn Store>, Vec<WrappedKeys>);

impl Choice {
    fn wanted(&self) -> Wanted {
        match (&self.snapshot, self.at, self.found) {
            (Some(name), ..) => Wanted::Snapshot(name.clone()),
            (None, Some(RecoveryTarget::Time(at)), _) => Wanted::Time(at.0.as_microsecond().unsigned_abs()),
            (None, Some(RecoveryTarget::Lsn(lsn)), _) | (None, None, Some((_, lsn))) => Wanted::Lsn(Lsn::from_raw(lsn)),
            (None, None, None) => Wanted::Newest,
        }
    }

    /// Reads the plan. `remark` gets the manifests that cannot be read, and a doubt about the time.
    fn open(&self, remark: impl FnOnce(&Catalog, Option<Doubt>)) -> Result<Opened> {
        match &self.source {
            BackupSource::Link {
                link,
                authorities,
                proxy,
            } => {
                let route = Route {
                    authorities: authorities.as_deref(),
                    proxy: proxy.as_ref(),
                };
                let (share, store) = archive::open_share(link, route, stores::PATIENCE).map_err(explain)?;
                Ok((share.plan, store.into(), share.envelopes))
            }
            BackupSource::Store { location, access } => {
                let store: Arc<dyn Store> = stores::open(location, access)?.into();
                let catalog = Catalog::load(&*store).map_err(explain)?;
                // Without the right to list folders, the error below is the better one.
                if catalog.manifest.number == 0
                    && let Some(folder) = store
                        .folders()
                        .unwrap_or_default()
                        .iter()
                        .find(|name| !["data", "lists", "damage", "shares", "leases"].contains(&name.as_str()))
                {
                    control_api::fail!(NotFound, "the store has no finished backup, but folders such as {}", location.join(folder);
                        "`borealis backup list {location}` shows the repositories in them");
                }
                let planned = catalog.plan_with_doubt(&*store, &self.wanted());
                remark(&catalog, planned.as_ref().ok().and_then(|(_, doubt)| *doubt));
                let (plan, _) = planned.map_err(|error| refusal(error, &catalog))?;
                let envelopes = catalog.envelopes_for(plan.keys());
                Ok((plan, store, envelopes))
            }
        }
    }
}

/// How the store of a restore is reached: its URL unless it is behind a link, and its settings.
pub(super) fn reach(
    context: &Context<'_>,
    layout: &Layout,
    wanted: &RestoreSource,
) -> Result<(Option<Location>, Access)> {
    if wanted.link.is_some() {
        return Ok((None, stores::for_link(context, &wanted.store)?));
    }
    let location = wanted.url.as_deref().map(stores::location).transpose()?;
    let (location, access) = stores::reach(context, layout, &wanted.store, location.as_ref())?;
    Ok((Some(location), access))
}

impl BackupState {
    /// Looks for the state in the store that is named, or else in the backup of the cluster of `layout`. Nothing changes here.
    pub(crate) fn find(
        context: &Context<'_>,
        layout: &Layout,
        wanted: &RestoreSource,
        key: Option<&MasterKeyOptions>,
    ) -> Result<BackupState> {
        let names = [wanted.link.is_some(), wanted.at.is_some(), wanted.snapshot.is_some()];
        require!(names.iter().filter(|is_named| **is_named).count() <= 1,
            InvalidArgument, "a link gives one state, and so does a snapshot or a recovery target";
            "give only one of a link, --at and --snapshot");
        let source = match reach(context, layout, wanted)? {
            (Some(location), access) => BackupSource::Store {
                location,
                access: access.into(),
            },
            (None, access) => BackupSource::Link {
                link: wanted.link.clone().unwrap_or_default(),
                authorities: access.authorities,
                proxy: access.proxy,
            },
        };
        let choice = Choice {
            source,
            snapshot: wanted.snapshot.clone(),
            at: wanted.at,
            fetch_first: wanted.fetch_first,
            found: None,
            keys: GivenKeys::parse(context.home, wanted.backup_key.as_ref(), key)?,
        };
        if let BackupSource::Store { location, .. } = &choice.source
            && choice.snapshot.is_none()
            && config::load(layout)?.is_some_and(|own| own.settings.location == *location)
        {
            catch_up(context, layout, choice.at);
        }
        let (mut newest_volume, mut snapshots) = (None, Vec::new());
        let opened = choice.open(|catalog, doubt| {
            newest_volume = catalog.last().map(|last| last.volume);
            snapshots.extend(catalog.manifest.snapshots.iter().map(|snapshot| snapshot.name.clone()));
            catalog.unread.iter().for_each(|lost| context.warn(lost.to_string()));
            doubt.into_iter().for_each(|doubt| warn_of_doubt(context, doubt));
        })?;
        let state = BackupState {
            newest_volume,
            snapshots,
            ..BackupState::of(context.home, choice, opened)?
        };
        if let Some(BackupSource::Store { access, .. }) = state.lazy_source() {
            stores::warn_if_expiring(context, access, "data that is not fetched yet becomes unreadable");
        }
        Ok(state)
    }

    /// Opens the state that an earlier process has found.
    pub(super) fn reopen(home: &Layout, choice: &Choice) -> Result<BackupState> {
        let state = BackupState::of(home, choice.clone(), choice.open(|_, _| {})?)?;
        require!(state.choice.found == choice.found, NotRestorable, "the backup no longer has the state that was chosen";
            "run the restore again");
        Ok(state)
    }

    fn of(home: &Layout, mut choice: Choice, (plan, store, envelopes): Opened) -> Result<BackupState> {
        let unwrapped = choice
            .keys
            .unwrap(home, &envelopes, matches!(choice.source, BackupSource::Link { .. }))?;
        // The process that resumes the job may have another environment.
        choice.keys.backup = unwrapped.source;
        let restore = VolumeRestore {
            store,
            plan,
            keys: unwrapped.keys,
        };
        let (series, files) = restore.settings()?;
        let cut = restore.plan.cut.position;
        let found = Some((cut.epoch.raw(), cut.lsn.raw()));
        Ok(BackupState {
            restore,
            newest_volume: None,
            snapshots: Vec::new(),
            choice: Choice { found, ..choice },
            series,
            files,
        })
    }

    /// What the backup says about its cluster. The error does not keep the data from being restored.
    pub(super) fn description(&self) -> Result<Description> {
        let description = Description::in_backup(&self.files)?;
        let mut description = description.context("the backup does not describe its cluster")?;
        let url = match &self.choice.source {
            BackupSource::Store { location, .. } => location.to_string(),
            BackupSource::Link { .. } => String::new(),
        };
        description.api_records.locate_snapshots(&url, &self.snapshots);
        Ok(description)
    }

    /// Who could connect to the original. A backup of an earlier release does not say.
    pub(super) fn restrictions(&self) -> Result<Restrictions> {
        let description = Description::in_backup(&self.files)?;
        description.map_or(Ok(Restrictions::default()), |description| description.restrictions())
    }

    /// The same for a restore that is to bring back the configuration.
    pub(super) fn description_or_warning(&self, context: &Context<'_>) -> Option<Description> {
        let warn = |error| context.warn(format!("only the data and the settings files are restored: {error:#}"));
        self.description().map_err(warn).ok()
    }

    /// Completes "NAME is created as …".
    pub(crate) fn origin(&self) -> String {
        let at = match self.choice.at {
            Some(RecoveryTarget::Time(Time(at))) => shown(at),
            _ => shown(of_micros(self.restore.plan.cut.at_us)),
        };
        match (&self.choice.source, &self.choice.snapshot) {
            (BackupSource::Link { .. }, _) => format!("a shared snapshot was at {at}"),
            (BackupSource::Store { location, .. }, Some(name)) => format!("the snapshot {name} in {location} is"),
            (BackupSource::Store { location, .. }, None) => format!("{location} was at {at}"),
        }
    }

    /// Whether this is an earlier state of that volume.
    pub(crate) fn is_part_of(&self, descriptor: &VolumeDescriptor) -> Result<bool> {
        Ok(self.newest_volume == Some(descriptor.volume) && descriptor.path()?.sees(self.restore.plan.cut.position))
    }

    /// The master key of the new cluster, if it is to be encrypted.
    pub(super) fn master_key(&self) -> Option<&KeySource> {
        self.choice.keys.target.as_ref().or(self.choice.keys.backup.as_ref())
    }

    /// Where the storage nodes read large objects from later; `None` if they get everything at once.
    fn lazy_source(&self) -> Option<&BackupSource> {
        // A storage node stores lazily fetched blocks as they are.
        let needs_encryption = self.master_key().is_some() && self.restore.plan.keys().contains(&None);
        (!self.choice.fetch_first && !needs_encryption && self.restore.has_large_objects())
            .then_some(&self.choice.source)
    }

    /// From now on the directory gives no epoch that the backup's page versions have. It comes before the new volume takes its first.
    pub(crate) async fn skip_epochs(&self, layout: &Layout) -> Result<()> {
        let skipped = layout
            .home()
            .control()
            .skip_epochs(self.restore.plan.epoch_max.raw())
            .await;
        skipped.context(
            error!(Unavailable, "reserve the backup's epochs"; "`borealis start control` starts the control process"),
        )
    }

    /// Creates the volume. What the result does not count as done stays in the store for now.
    pub(crate) async fn fill(
        &self,
        context: &Context<'_>,
        layout: &Layout,
        forking: &mut Forking<'_>,
        record: &mut dyn FnMut(JobProgress),
    ) -> Result<JobProgress> {
        if let Some(source) = self.master_key() {
            context.warn_all(keys::inherit(layout, source, &self.restore.keys)?);
            context.step(format!(
                "{} is encrypted under the master key {}",
                layout.name(),
                source.master
            ));
        }
        let is_latest = matches!(
            self.choice,
            Choice {
                source: BackupSource::Store { .. },
                snapshot: None,
                at: None,
                ..
            }
        );
        if !is_latest {
            forking.note_earlier_state();
        }
        let (archive, total_bytes) = (self.offer_source(context)?, self.restore.plan.bytes());
        let mut report = |done_bytes: u64| {
            let done_bytes = done_bytes.min(total_bytes);
            context.progress(archive.map_or("fetched", |_| "looked at"), done_bytes, total_bytes);
            record(JobProgress {
                done_bytes,
                total_bytes,
            });
        };
        let filled = self.restore.fill((layout, forking), archive, &mut report).await?;
        report(total_bytes);
        filled.warnings.into_iter().for_each(|warning| context.warn(warning));
        let done_bytes = total_bytes.saturating_sub(filled.left_bytes);
        Ok(JobProgress {
            done_bytes,
            total_bytes,
        })
    }

    /// The number by which the storage nodes reach the store, if they are to and can. They may run as another user.
    fn offer_source(&self, context: &Context<'_>) -> Result<Option<u64>> {
        let Some(source) = self.lazy_source().cloned() else {
            return Ok(None);
        };
        let (archive, object) = (random()?, self.restore.plan.settings.text());
        let way = Box::new(backup::RestoreSource {
            archive,
            source,
            object,
        });
        let offered = offer_to_storage_hosts(context.home, AgentRequest::Restore { way }).inspect_err(|error| {
            context.warn(format!(
                "everything is fetched first, since the storage nodes cannot rely on the store: {error:#}"
            ));
        });
        Ok(offered.ok().map(|()| archive))
    }
}

/// Each host with storage nodes proves that it can read the source, and takes a lease of its own.
fn offer_to_storage_hosts(home: &Layout, offer: AgentRequest) -> Result<()> {
    let Some(hosts) = Hosts::load(home)? else {
        return ask(home, offer);
    };
    for (name, _) in hosts
        .members
        .iter()
        .filter(|(_, host)| host.roles.contains(&HostRole::Storage))
    {
        // In this order, no host receives the source's file from the store while it writes that file itself.
        for request in [
            AgentRequest::SynchronizeSettings,
            offer.clone(),
            AgentRequest::SynchronizeSettings,
        ] {
            ask_host::<()>(home, name, request).with_context(|| name.clone())?;
        }
    }
    propagation::synchronize(home)
}

/// Has the cluster's backup process upload what is new, unless the store has the target. A restore does without that process.
fn catch_up(context: &Context<'_>, layout: &Layout, target: Option<RecoveryTarget>) {
    let asked = protocol::ask(layout, &Request::Report).and_then(|report| {
        // While nothing is written, the process knows of later times than the store does.
        let known = report
            .spans
            .last()
            .map(|span| span.until.0 - SignedDuration::from_hours(1));
        match (target, known) {
            (_, None) => Ok(report),
            (Some(RecoveryTarget::Time(at)), Some(known)) if at.0 < known => Ok(report),
            _ => protocol::ask(layout, &Request::UploadAndCheck),
        }
    });
    if let Err(error) = asked {
        context.warn(format!(
            "the last commits may not be in the store: {}",
            Error::from(error).message
        ));
    }
}

/// Why there is no plan, with what the backup has instead.
fn refusal(error: ArchiveError, catalog: &Catalog) -> anyhow::Error {
    let has = match error {
        ArchiveError::NotThen { before_us, after_us } => {
            match (
                before_us.map(of_micros).map(shown),
                after_us.map(of_micros).map(shown_from),
            ) {
                (Some(before), Some(after)) => {
                    format!("it lies in a gap; the nearest seconds are {before} and {after}")
                }
                (Some(before), None) => format!("its newest second is {before}"),
                (None, Some(after)) => format!("its oldest second is {after}"),
                (None, None) => return explain(ArchiveError::Empty),
            }
        }
        ArchiveError::Empty if !catalog.manifest.snapshots.is_empty() => {
            let only_snapshots = error!(NotRestorable, "the store has only snapshots";
                "`borealis snapshot list --from URL` shows them, --snapshot names one");
            return only_snapshots.into();
        }
        error => return explain(error),
    };
    Error::new(error_code(&error), format!("{error}: {has}"))
        .with_hint(error.hint())
        .into()
}
