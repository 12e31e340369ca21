//! The requests that create a cluster with another one's data: a clone, a restore, and a secondary.

use anyhow::{Context as _, Result};
use cluster_config::description::ApiRecords;
use cluster_config::installed;
use cluster_config::setup::additional;
use cluster_records::engine_name::{EngineFacts, Series};
use cluster_records::layout::{Cluster, FIRST_NAME};
use cluster_records::restrictions::Restrictions;
use control_api::clusters::{CloneCluster, CreatedCluster, RestoreCluster};
use control_api::regions::AttachCluster;
use control_api::{Plan, error, require};
use daemon_clients::keys;
use jiff::Timestamp;

use super::{Content, Creation, Source};
use crate::clusters::backup_state::BackupState;
use crate::clusters::reconfiguration::Reconfiguration;
use crate::clusters::timelines::Timelines;
use crate::context::{Change, Context, block_on};
use crate::propagation;
use crate::regions::attachment::Attachment;
use crate::stores::report_outages;
use crate::times::shown;

impl Change for CloneCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(block_on(prepare_clone(context, self))?.0.plan())
    }

    fn apply(self, context: &Context<'_>) -> Result<CreatedCluster> {
        block_on(async {
            let (creation, source) = prepare_clone(context, &self).await?;
            creation.submit(context, Some(source)).await
        })
    }
}

impl Change for RestoreCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(report_outages(context, || prepare_restore(context, self))?.0.plan())
    }

    fn apply(self, context: &Context<'_>) -> Result<CreatedCluster> {
        report_outages(context, || {
            let (creation, source) = prepare_restore(context, &self)?;
            block_on(creation.submit(context, Some(source)))
        })
    }
}

impl Change for AttachCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(prepare_secondary(context, self)?.plan())
    }

    fn apply(self, context: &Context<'_>) -> Result<CreatedCluster> {
        block_on(prepare_secondary(context, &self)?.submit(context, None))
    }
}

fn prepare_secondary(context: &Context<'_>, request: &AttachCluster) -> Result<Creation> {
    let attachment = Box::new(Attachment::prepare(context, request)?);
    additional::check(context.home, &request.options.name, request.options.port)?;
    let engine = attachment.database.engine;
    let series = installed::series_of_database(&attachment.database)?;
    let origin = format!("a secondary of the global database {}", attachment.database.name);
    let readers_count = if request.is_headless {
        0
    } else {
        engine.facts().default_readers_count
    };
    let content = Content::Secondary {
        attachment,
        readers_count,
    };
    Creation::new(context, &request.options, series, true, origin, content)
}

pub(in crate::clusters) async fn prepare_clone(
    context: &Context<'_>,
    request: &CloneCluster,
) -> Result<(Creation, Source)> {
    let original = request
        .from
        .as_ref()
        .map_or_else(|| context.layout(), |name| context.named(name))?;
    propagation::synchronize(&original)?;
    additional::check(context.home, &request.options.name, request.options.port)?;
    let (now, timelines) = (Timestamp::now(), Timelines::of(&original).await?);
    let target = match request.at {
        Some(target) => timelines.find(context, target).await?,
        None => timelines.end_of(&timelines.present).await?.at(now),
    };
    let origin = format!("{} was at {}", original.name(), shown(target.time));
    let content = Content::Clone {
        of: original.name().to_owned(),
        at: target.fork_point(),
        is_earlier_state: request.at.is_some(),
    };
    // An earlier state may precede an upgrade of the major version.
    let id = &timelines.containing(&target.fork_point())?.descriptor.engine;
    let series = Series::of_id(id).context(error!(Unsupported, "this release does not support {id}"))?;
    if series != Cluster::load(&original)?.series() {
        installed::require(context.home, series)?;
    }
    let source = Cluster::load(&original)?;
    let records = ApiRecords::of(&original, &source)?;
    let creation = Creation {
        restrictions: Restrictions::of(&original, &source)?,
        reconfiguration: Some(Reconfiguration::of_master_user(&records)),
        ..Creation::new(context, &request.options, series, request.with_jobs, origin, content)?
    };
    Ok((creation, Source::Timelines(timelines.into())))
}

fn prepare_restore(context: &Context<'_>, request: &RestoreCluster) -> Result<(Creation, Source)> {
    let home = context.home;
    let is_created = home.cluster_file().try_exists().context(home.of_somebody_else())?;
    require!(is_created, NotFound, "there is no cluster in {}", home.directory().display();
        "`borealis up --restore URL` creates a directory from a backup; --dir names another one");
    // The backup of a cluster that was removed can be restored, too.
    let like = home.named(context.cluster.unwrap_or(FIRST_NAME))?;
    additional::check(home, &request.options.name, request.options.port)?;
    let state = BackupState::find(context, &like, &request.source, request.options.encryption.as_ref())?;
    installed::require(home, state.series)?;
    if let Some(source) = state.master_key().filter(|_| request.options.encryption.is_none()) {
        let checked = keys::check(home, source)
            .context("use the backup's master key for the new cluster (--key chooses another)");
        context.warn_all(checked?);
    }
    let content = Content::Backup {
        like: like.name().to_owned(),
        choice: state.choice.clone().into(),
    };
    let reconfiguration = Reconfiguration::of_restore(context, request, &state);
    let (options, origin) = (&request.options, state.origin());
    let creation = Creation {
        reconfiguration,
        restrictions: state.restrictions()?,
        has_backup: !request.without_backup,
        ..Creation::new(context, options, state.series, request.with_jobs, origin, content)?
    };
    creation.check_backup(context, state.master_key())?;
    Ok((creation, Source::Backup(state.into())))
}
