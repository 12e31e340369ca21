//! Lists, creates and removes snapshots.

use anyhow::Result;
use backup_service::protocol::{Request, ask};
use backup_service::{envelopes, explain};
use cluster_config::setup::additional::check_spelling;
use control_api::Plan;
use control_api::backups::{CreateSnapshot, ListSnapshots, RemoveSnapshot, Snapshot, SnapshotChanged};
use control_api::time::Time;

use super::repository::{Repository, backed_up};
use crate::context::{Change, Context, Query};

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
                master_key: envelopes::master_key(&catalog, &snapshot.keys)?.map(String::from),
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
