//! Deletes history and snapshots from a repository to which no cluster is backed up.

use std::os::unix::fs::MetadataExt;

use anyhow::{Context as _, Result};
use archive::{Catalog, Pruned};
use backup_service::{config, explain, local_store};
use control_api::backups::{PruneRepository, RepositoryPruned};
use control_api::time::Time;
use control_api::{Plan, fail, require};
use jiff::Timestamp;
use object_store::{Location, Store};

use super::repository::{Repository, is_in_default_store};
use crate::context::{Change, Context};

impl Change for PruneRepository {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let repository = check(context, self)?;
        repository.catalog()?;
        let snapshots = self.snapshots.iter().map(|name| format!("the snapshot {name}"));
        let history = self.drops_history.then(|| "all restorable times".to_owned());
        let what = Vec::from_iter(snapshots.chain(history)).join(", ");
        Ok(Plan::new(format!("delete {what} from {}", repository.location))
            .with_consequence("The data is deleted permanently, and no cluster can resume this repository."))
    }

    fn apply(self, context: &Context<'_>) -> Result<RepositoryPruned> {
        let repository = check(context, &self)?;
        let catalog = repository.catalog()?;
        for name in self.snapshots.iter().filter(|name| catalog.snapshot(name).is_err()) {
            context.note(format!("the repository has no snapshot {name}"));
        }
        prune(
            context,
            (&repository.location, &*repository.store),
            &self.snapshots,
            self.drops_history,
        )
    }
}

/// No cluster may be writing to the repository.
pub(super) fn prune(
    context: &Context<'_>,
    (location, store): (&Location, &dyn Store),
    snapshots: &[String],
    drops_history: bool,
) -> Result<RepositoryPruned> {
    let exists = 0 < Catalog::load(store).map_err(explain)?.manifest.number;
    let pruned = archive::prune(store, snapshots, drops_history, now_us()).map_err(explain)?;
    if let (Pruned::Completely, Location::Folder(folder)) = (pruned, location)
        && exists
        && (location.is_inside(context.home.directory()) || is_in_default_store(context, folder)?)
    {
        local_store::remove_empty_folders(folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    Ok(RepositoryPruned {
        url: location.to_string(),
        is_deferred: pruned == Pruned::Deferred,
    })
}

fn now_us() -> u64 {
    Timestamp::now().as_microsecond().unsigned_abs()
}

fn check(context: &Context<'_>, request: &PruneRepository) -> Result<Repository> {
    require!(request.drops_history || !request.snapshots.is_empty(), InvalidArgument,
        "nothing is selected for deletion"; "specify --history or --snapshot");
    let repository = Repository::open(context, Some(&request.url), &request.store)?;
    let location = &repository.location;
    if let Some((layout, _)) = config::writer_of(context.home, location)? {
        fail!(InvalidState, "{} is backed up to {location}", layout.name();
            "use `borealis snapshot remove`, or stop the backup with `borealis backup off`");
    }
    if let Some(mark) = archive::writer_mark::find(&*repository.store, now_us()).map_err(explain)? {
        let until = Time::of_micros(mark.until_us).0.strftime("%F %R UTC");
        fail!(InvalidState, "a running cluster is backed up to {location}";
            "stop that backup; if its cluster has crashed, wait until {until}, or delete {} in the store", mark.name);
    }
    // The owner could not read a manifest that root has written.
    if let Location::Folder(folder) = location
        && rustix::process::geteuid().is_root()
        && folder.metadata().is_ok_and(|folder| folder.uid() != 0)
    {
        fail!(PermissionDenied, "{} belongs to another user", folder.display(); "run the command as that user");
    }
    Ok(repository)
}
