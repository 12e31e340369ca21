//! Reads and changes a volume's retention period.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::writer_slots;
use compute::pin::Pin;
use compute::status::Role;
use control_api::storage::{GetRetention, Retention, SetRetention, describe_retention};
use control_api::{Plan, error, require};
use daemon_clients::wait::Wait;
use daemon_clients::{probe, writers};
use volume::retention::WINDOW_MAX;

use super::nodes::control_unavailable;
use crate::context::{Change, Context, Query, block_on};

/// How long the writer may take to apply a new period. It polls the control process every second.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

impl Query for GetRetention {
    fn run(self, context: &Context<'_>) -> Result<Retention> {
        let retention_seconds = stored_seconds(&context.layout()?)?.ok_or_else(
            || error!(InvalidState, "there is no volume yet"; "try again when `borealis status` shows one"),
        )?;
        Ok(Retention { retention_seconds })
    }
}

impl Change for SetRetention {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        check(self.seconds)?;
        let plan = Plan::new(format!(
            "change the retention period so that {}",
            describe_retention(self.seconds)
        ));
        Ok(match stored_seconds(&context.layout()?)? {
            Some(current) if self.seconds < current => plan.with_consequence(format!(
                "At present {}. Versions outside the new period are deleted permanently, so no backtrack or clone can reach \
                 them, and a backtrack from that time cannot be undone.",
                describe_retention(current)
            )),
            _ => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<Retention> {
        let layout = context.layout()?;
        Cluster::load(&layout)?;
        set_retention(&layout, self.seconds)?;
        Ok(Retention {
            retention_seconds: self.seconds,
        })
    }
}

/// Stores a retention period, and waits until the writer has applied it to the volume.
pub(crate) fn set_retention(layout: &Layout, seconds: u64) -> Result<()> {
    check(seconds)?;
    let cluster = Cluster::load(layout)?;
    let store = async {
        // This comes first, because a writer that joins later copies it.
        layout.control().set_retention(seconds).await?;
        for slot in writer_slots::layouts(layout, &cluster).await?.iter().skip(1) {
            slot.control().set_retention(seconds).await?;
        }
        Ok(())
    };
    block_on(store).with_context(control_unavailable)?;
    if let Some(writer) = cluster.writer()
        && probe::instance_status_blocking(layout, &writer.name).is_ok_and(|status| status.is_paused)
    {
        // A paused writer rarely reads the metadata store, but does so after a request for a pin.
        block_on(async { Ok(Pin::take(&layout.feed_socket(&writer.name)).await.map(drop)?) })
            .context("the period is stored, but the paused writer does not answer")?;
    }
    let wait = Wait::up_to(APPLY_TIMEOUT);
    while applied_seconds(layout)? != Some(seconds) {
        require!(wait.pause(), Timeout, "no writer has applied the new retention period yet";
            "the period takes effect as soon as a writer is available; `borealis status` shows the writer");
    }
    Ok(())
}

fn check(seconds: u64) -> Result<()> {
    require!(
        seconds <= WINDOW_MAX.as_secs(),
        LimitExceeded,
        "the retention period is limited to {} hours",
        WINDOW_MAX.as_secs() / 3600
    );
    Ok(())
}

/// The period in the volume's descriptor, if there is a volume.
fn stored_seconds(layout: &Layout) -> Result<Option<u64>> {
    Cluster::load(layout)?;
    let descriptor = block_on(probe::descriptor(&layout.control())).with_context(control_unavailable)?;
    Ok(descriptor.map(|descriptor| descriptor.retention_seconds))
}

/// The period that the writer applies, if one answers and has recovered the volume.
fn applied_seconds(layout: &Layout) -> Result<Option<u64>> {
    let cluster = Cluster::load(layout)?;
    let writer = block_on(async { Ok(writers::leading(layout, &cluster).await) })?;
    let status = writer.and_then(|writer| probe::instance_status_blocking(layout, &writer).ok());
    Ok(status
        .filter(|status| status.role == Some(Role::Writer) || (cluster.is_stopped && status.epoch.is_some()))
        .map(|status| status.retention_seconds))
}
