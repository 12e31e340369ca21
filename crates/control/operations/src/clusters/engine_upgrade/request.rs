//! The request for an upgrade in the metadata store, from its recording to the start of the new version.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use compute::config::UPGRADE_TIME_MAX;
use control_api::{Error, ErrorCode, fail, require};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::probe::instance_status;
use daemon_clients::wait::Wait;
use metadata_store::ControlError;
use metadata_store::message::{Backtrack, Histories};
use serde::{Deserialize, Serialize};
use volume::VolumeDescriptor;

use crate::clusters::backtrack::{present_volume, wait_for_instances};

/// How long the writer may take to restart and to fork the volume.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    #[serde(rename = "major")]
    pub(super) series: Series,
    /// The volume that the cluster has until the upgrade.
    volume: String,
}

impl Request {
    pub(super) async fn new(layout: &Layout, series: Series) -> Result<Request> {
        let volume = present_volume(&layout.control().histories().await?)?.volume.to_string();
        Ok(Request { series, volume })
    }

    /// Records it, unless an earlier attempt has. A running writer takes no notice of it.
    pub(super) async fn record(&self, layout: &Layout) -> Result<()> {
        let control = layout.control();
        let histories = control.histories().await?;
        if self.is_pending(&histories) || self.upgrade_epoch(&histories)?.is_some() {
            return Ok(());
        }
        require!(present_volume(&histories)?.volume.to_string() == self.volume, Cancelled, "the cluster was backtracked during the rehearsal";
            "run the upgrade again");
        match control.order_backtrack(self.stored(0)).await {
            Err(ControlError::Refused(_)) => {
                fail!(Cancelled, "a backtrack or another upgrade is under way"; "try again when it has ended")
            }
            // The next step finds out whether it is recorded.
            Err(ControlError::Unreachable { .. }) => Ok(()),
            recorded => Ok(recorded?),
        }
    }

    /// Waits until the writer has carried it out or refused it. Returns the first epoch of the upgraded volume.
    pub(super) async fn settle(&self, layout: &Layout) -> Result<u64> {
        let (wait, mut obstacle) = (
            Wait::indefinitely(),
            "`borealis status` shows what is missing".to_owned(),
        );
        loop {
            match self.advance(layout, wait.elapsed(), &obstacle).await {
                Ok(Some(histories)) => {
                    let why = histories.refusal.as_deref().unwrap_or("the request was not recorded");
                    return self
                        .upgrade_epoch(&histories)?
                        .context(Error::from_text(ErrorCode::InvalidState, why));
                }
                Ok(None) => {}
                Err(error) if !layout.cluster_file().exists() => return Err(error),
                Err(error) => match Error::from(error) {
                    // The next agent resumes the job.
                    error if error.code == ErrorCode::NotRunning => return Err(error.into()),
                    error => obstacle = error.message,
                },
            }
            wait.pause_async().await;
        }
    }

    /// Restarts a writer that is serving, or withdraws the request if it has `waited` too long. Returns the outcome once there is one.
    async fn advance(&self, layout: &Layout, waited: Duration, obstacle: &str) -> Result<Option<Histories>> {
        let (control, name) = (
            layout.control(),
            validation::writer(&Cluster::load(layout)?)?.name.clone(),
        );
        // In this order, because a writer also serves after it has settled the request.
        let is_serving = instance_status(layout, &name)
            .await
            .is_ok_and(|status| status.accepts_clients());
        let histories = match control.histories().await {
            Ok(histories) if !self.is_pending(&histories) => return Ok(Some(histories)),
            Ok(histories) => histories,
            Err(error) => return ask::<serde_json::Value>(layout, AgentRequest::List).and(Err(error.into())),
        };
        let has_begun = control.unfinished_fork().await?.is_some();
        let timeout = if has_begun {
            BEGIN_TIMEOUT + UPGRADE_TIME_MAX
        } else {
            BEGIN_TIMEOUT
        };
        let withdraw = async |why: String| control.abandon_fork(histories.present.epoch, why).await;
        if has_begun && is_serving {
            withdraw("the writer was replaced\nhint:  run the upgrade again".to_owned()).await?;
        } else if timeout < waited {
            withdraw(format!(
                "the writer has not carried the upgrade out in time: {obstacle}"
            ))
            .await?;
        } else if is_serving {
            ask::<String>(layout, AgentRequest::Restart { name })?;
        }
        Ok(None)
    }

    fn stored(&self, number: u64) -> Backtrack {
        Backtrack {
            number,
            volume: self.volume.clone(),
            epoch: 0,
            lsn: 0,
            upgrade_to: Some(self.series.id().major_version()),
        }
    }

    fn is_pending(&self, histories: &Histories) -> bool {
        histories
            .present
            .backtrack
            .as_ref()
            .is_some_and(|pending| *pending == self.stored(pending.number))
    }

    /// The first epoch of the upgraded volume, if the request was carried out.
    fn upgrade_epoch(&self, histories: &Histories) -> Result<Option<u64>> {
        let present = present_volume(histories)?;
        for left in &histories.left {
            if VolumeDescriptor::parse(&left.descriptor)?.volume.to_string() == self.volume {
                return Ok(left
                    .leaving
                    .upgrade_epoch
                    .filter(|_| present.engine == self.series.id()));
            }
        }
        // A nearly full disk has the old volume discarded at once.
        let is_upgraded = present.volume.to_string() != self.volume && present.engine == self.series.id();
        Ok(present
            .last()
            .filter(|_| is_upgraded)
            .map(|timeline| timeline.epoch.raw()))
    }
}

/// Waits until the instances run on the volume that begins with this epoch.
pub(super) async fn wait_for_start(layout: &Layout, epoch: u64) -> Result<()> {
    match wait_for_instances(layout, epoch).await?.failure {
        Some(failure) => Err(Error::from_text(ErrorCode::InvalidConfiguration, &failure).into()),
        None => Ok(()),
    }
}
