//! Lists the volumes from before a cluster's upgrades, returns to one, or discards them.

use anyhow::{Context as _, Result};
use cluster_config::installed::{self, Installed};
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::previous_volumes::is_previous;
use control_api::clusters::{
    Backtracked, DescribeEngineUpgrades, DiscardPreviousVolumes, EngineUpgrades, JobStep, PreviousVolume,
    RollBackEngineUpgrade,
};
use control_api::time::Time;
use control_api::{Plan, error, require};
use daemon_clients::probe::instance_status;
use volume::VolumeDescriptor;

use super::checks;
use crate::clusters::backtrack::{self, present_volume};
use crate::clusters::timelines::{Target, Timelines};
use crate::context::{Change, Context, Query, block_on};
use crate::global::restrictions::require_standalone;
use crate::times::shown;

const NONE_KEPT: &str = "no volume from before an upgrade is kept";

impl Query for DescribeEngineUpgrades {
    fn run(self, context: &Context<'_>) -> Result<EngineUpgrades> {
        let layout = context.layout()?;
        let (present, installed) = (Cluster::load(&layout)?.series(), Installed::in_directory(&layout)?);
        Ok(EngineUpgrades {
            engine_version: present.version(),
            targets: present
                .later()
                .filter(|series| installed.require(*series).is_ok())
                .map(Series::version)
                .collect(),
            previous: block_on(list(&layout))?.into_iter().map(|(_, volume)| volume).collect(),
        })
    }
}

impl Change for DiscardPreviousVolumes {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        checks::require_no_job(&layout)?;
        require!(!block_on(list(&layout))?.is_empty(), NotFound, "{NONE_KEPT}");
        let plan = Plan::new(format!(
            "discard the volumes from before the upgrades of {}",
            layout.name()
        ));
        Ok(plan.with_consequence("The upgrades can then no longer be rolled back. Backups stay."))
    }

    fn apply(self, context: &Context<'_>) -> Result<Vec<PreviousVolume>> {
        self.plan(context)?;
        let layout = context.layout()?;
        block_on(async {
            let mut discarded = Vec::new();
            for (number, volume) in list(&layout).await? {
                layout
                    .control()
                    .discard_left(number)
                    .await
                    .context("discard the volume")?;
                discarded.push(volume);
            }
            Ok(discarded)
        })
    }
}

impl Change for RollBackEngineUpgrade {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        block_on(async {
            let timelines = Timelines::of(&layout).await?;
            let (target, series) = rollback_target(&layout, &timelines).await?;
            let plan = Plan::new(format!(
                "return {} to {series}, as it was at {}",
                layout.name(),
                shown(target.time)
            ));
            Ok(plan.with_consequence("All commits since the upgrade disappear, unlogged tables are emptied, and all clients are disconnected."))
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<Backtracked> {
        let layout = context.layout()?;
        block_on(async {
            let timelines = Timelines::of(&layout).await?;
            let (target, _) = rollback_target(&layout, &timelines).await?;
            backtrack::submit(context, &layout, &timelines, &target).await
        })
    }
}

/// The end of the last previous volume. An instance that does not answer is not checked, because the rollback may be what repairs it.
async fn rollback_target<'a>(layout: &Layout, timelines: &'a Timelines) -> Result<(Target<'a>, Series)> {
    require_standalone(layout, "cannot return to an earlier version")?;
    if checks::running_job(&layout.home(), layout.name())?.is_some_and(|job| job.step != JobStep::Analyzing) {
        checks::require_no_job(layout)?;
    }
    let previous = timelines.abandoned.iter().rfind(|one| {
        one.leaving
            .is_some_and(|leaving| is_previous(&leaving, &timelines.present.descriptor))
    });
    let previous = previous.context(error!(NotRestorable, "{NONE_KEPT}"; "`borealis restore NAME --at TIME` restores a backup with the version that it had"))?;
    let series = series_of(&previous.descriptor)?;
    installed::require(&layout.home(), series)?;
    for instance in Cluster::load(layout)?
        .instances
        .iter()
        .filter(|instance| !instance.retired)
    {
        if instance_status(layout, &instance.name).await.is_ok() {
            checks::require_runnable(layout, &instance.name, series).await?;
        }
    }
    Ok((timelines.end_of(previous).await?, series))
}

/// The previous volumes with their numbers in the metadata store, oldest first.
async fn list(layout: &Layout) -> Result<Vec<(u64, PreviousVolume)>> {
    let histories = layout.control().histories().await;
    let histories = histories
        .context(error!(Unavailable, "the cluster's volumes cannot be listed"; "`borealis up` starts everything"))?;
    let (present, mut found) = (present_volume(&histories)?, Vec::new());
    for left in histories
        .left
        .iter()
        .filter(|left| is_previous(&left.leaving, &present))
    {
        let engine_version = series_of(&VolumeDescriptor::parse(&left.descriptor)?)?.version();
        found.push((
            left.number,
            PreviousVolume {
                engine_version,
                upgraded_at: Time::of_micros(left.leaving.at_us),
            },
        ));
    }
    Ok(found)
}

fn series_of(volume: &VolumeDescriptor) -> Result<Series> {
    Series::of_id(&volume.engine).context(error!(Unsupported, "this release does not support {}", volume.engine))
}
