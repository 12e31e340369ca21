//! Writes a cluster as a data directory of stock PostgreSQL, from the storage nodes and as of the end of its log.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::installed;
use cluster_records::engine_name::{EngineFacts, Feature, Series};
use cluster_records::layout::{Cluster, Layout};
use compute::pin::Pin;
use compute::volume_reader::VolumeReader;
use compute_postgresql::export;
use control_api::clusters::{DataDirectoryExported, ExportDataDirectory};
use control_api::{Plan, error};
use daemon_clients::keys;
use server_user::ServerUser;
use units::PAGE_BYTES;

use super::timelines::Timelines;
use crate::context::{Change, Context, block_on};
use crate::transfer::conversion;
use crate::transfer::destination::{self, Destination};

const PIN_INTERVAL: Duration = Duration::from_secs(1);

impl Change for ExportDataDirectory {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let series = Cluster::load(&layout)?.series();
        series.engine().require(Feature::DataExport)?;
        installed::require(context.home, series)?;
        destination::check(&self.directory)?;
        let (name, directory) = (layout.name(), self.directory.display());
        Ok(Plan::new(format!(
            "write the cluster {name} to {directory}, as a data directory of {series}"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<DataDirectoryExported> {
        self.plan(context)?;
        let layout = context.layout()?;
        let user = conversion::enter_isolation(&layout)?;
        let destination = Destination::open(&self.directory)?;
        let exported = block_on(write(context, &layout, self, &destination, user));
        if exported.is_err()
            && let Err(error) = destination.clear()
        {
            context.warn(format!("the unfinished export stays: {error:#}"));
        }
        exported
    }
}

async fn write(
    context: &Context<'_>,
    layout: &Layout,
    request: ExportDataDirectory,
    destination: &Destination,
    user: Option<ServerUser>,
) -> Result<DataDirectoryExported> {
    let (timelines, data) = (Timelines::of(layout).await?, destination.data());
    let (at, descriptor) = (
        timelines.end_of(&timelines.present).await?.position.lsn,
        timelines.present.descriptor.clone(),
    );
    let failed = |error| error!(Unavailable, "the export has failed: {error}"; "`borealis status` shows what is missing; repeat the export");
    let copying = async move {
        let reader = VolumeReader::open(&timelines.present.descriptor, at, &timelines.caller)
            .await
            .map_err(failed)?;
        destination.require_space(reader.catalog.blocks() * PAGE_BYTES as u64)?;
        let mut progress = |done, total| context.progress("exported", done, total);
        export::write(&reader, &destination.data(), &|_| true, &mut progress)
            .await
            .map_err(failed)?;
        drop(timelines);
        anyhow::Ok(reader)
    };
    context.step(format!("exporting {} as of {at}", layout.name()));
    let reader = tokio::select! {
        reader = copying => reader?,
        never = hold_gc_horizon(layout) => match never {},
    };
    let mut warnings = Vec::new();
    if keys::master_key(layout)?.is_some() {
        warnings.push("the cluster is encrypted, but the exported files are not".to_owned());
    }
    let settings = conversion::settings_files(layout, &reader, &data, &mut warnings)?;
    warnings.extend(conversion::convert(layout, (&reader, descriptor.volume), &data, user)?);
    destination.finish(&settings)?;
    context.warn_all(warnings.clone());
    Ok(DataDirectoryExported {
        directory: request.directory,
        engine_version: Series::of_id(&descriptor.engine)
            .context("the volume's engine is unknown")?
            .version(),
        lsn: at.to_string(),
        bytes: reader.catalog.blocks() * PAGE_BYTES as u64,
        warnings,
    })
}

/// A pin ends with its writer and after a time limit, so each one is replaced early. Without any, the retention period still applies.
async fn hold_gc_horizon(layout: &Layout) -> ! {
    let take = async || {
        let cluster = Cluster::load(layout)?;
        anyhow::Ok(Pin::take(&layout.feed_socket(&cluster.writer().context("there is no writer")?.name)).await?)
    };
    let mut _held = None;
    loop {
        tokio::time::sleep(PIN_INTERVAL).await;
        match take().await {
            Ok(pin) => _held = Some(pin),
            Err(error) => tracing::debug!("export.pin: {error:#}"),
        }
    }
}
