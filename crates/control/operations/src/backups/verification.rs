//! Reads a whole backup repository, and reports its damage to the backup process.

use std::collections::BTreeSet;

use anyhow::Result;
use archive::{ArchiveError, Catalog, Fault};
use backup_service::protocol::{Request, ask, probe};
use backup_service::{config, explain, report};
use cluster_records::layout::Layout;
use control_api::backups::{Rollback, Verification, VerifyBackup};
use control_api::{Error, Plan, error};
use object_store::Location;

use super::repository::{Repository, optional_cluster};
use crate::context::{Change, Context};

impl Change for VerifyBackup {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let repository = Repository::open(context, self.url.as_deref(), &self.store)?;
        repository.existing_catalog()?;
        let repair = match is_own(&optional_cluster(context)?, &repository.location)? {
            true => ", and replace any damage with a new base backup",
            false => "",
        };
        Ok(Plan::new(format!(
            "read every object of {}{repair}",
            repository.location
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Verification> {
        let repository = Repository::open(context, self.url.as_deref(), &self.store)?;
        let (catalog, found) = read_all(context, &repository)?;
        let noticed = notify_backup_process(
            &optional_cluster(context)?,
            &repository.location,
            &catalog,
            &found.faults,
        );
        let noticed = noticed.unwrap_or_else(|error| {
            context.warn(format!("the result is not recorded, so nothing is replaced: {error:#}"));
            None
        });
        let recorded = report::went_back(&catalog);
        let went_back = noticed.or(recorded);
        let is_empty = found.objects_count == 0 && found.faults.is_empty();
        if is_empty && went_back.is_none() {
            return Err(explain(ArchiveError::Empty));
        }
        let error = if is_empty {
            Some(Error::from(explain(ArchiveError::Empty)))
        } else if !found.is_sound {
            Some(
                error!(Corruption, "{} of the backup's objects are missing or damaged", found.faults.len();
                "put them back if you can; otherwise remove any damaged snapshot, and run `borealis backup now`, \
                 which waits for the new base backup"),
            )
        } else if went_back != recorded {
            Some(error!(Corruption, "the store has lost its newest uploads";
                "`borealis backup now` waits until the newest state is uploaded again"))
        } else {
            None
        };
        Ok(Verification {
            url: repository.location.to_string(),
            objects: found.objects_count as u64,
            bytes: found.bytes,
            faults: found.faults.iter().map(ToString::to_string).collect(),
            spans: found.spans.into_iter().map(report::span).collect(),
            snapshots: catalog.manifest.snapshots.len(),
            damaged_snapshots: found.lost_snapshots,
            went_back,
            error,
        })
    }
}

fn read_all(context: &Context<'_>, repository: &Repository) -> Result<(Catalog, archive::Verification)> {
    let read = || {
        let catalog = repository.catalog()?;
        let mut progress = |done, total| context.progress("read", u64::min(done, total), total);
        let found = archive::verify(&*repository.store, &catalog, &mut progress).map_err(explain)?;
        anyhow::Ok((catalog, found))
    };
    let (mut catalog, mut found) = read()?;
    let mut has_repeated = false;
    // Objects that the backup process has deleted meanwhile, because they expired or were re-encrypted, are no damage.
    while !found.faults.is_empty() {
        let (then, now) = (&catalog.manifest, repository.catalog()?.manifest);
        if now.checkpoint == then.checkpoint && (has_repeated || now.first == then.first) {
            break;
        }
        ((catalog, found), has_repeated) = (read()?, true);
    }
    Ok((catalog, found))
}

fn is_own(layout: &Layout, location: &Location) -> Result<bool> {
    Ok(config::load(layout)?.is_some_and(|own| !own.is_of_original && own.settings.location == *location))
}

/// If the repository is the cluster's own, its backup process rereads the objects whose state differs from the damage report.
/// Returns whether the store went back in time, which only that process can notice.
fn notify_backup_process(
    layout: &Layout,
    location: &Location,
    catalog: &Catalog,
    faults: &[ArchiveError],
) -> Result<Option<Rollback>> {
    let found: BTreeSet<String> = faults.iter().filter_map(Fault::of).map(|fault| fault.name).collect();
    let reported = catalog.damage.faults.iter().map(|fault| fault.name.clone()).collect();
    match is_own(layout, location)? && (found != reported || probe(layout).is_ok()) {
        true => Ok(ask(layout, &Request::Recheck(&found ^ &reported))?.went_back),
        false => Ok(None),
    }
}
