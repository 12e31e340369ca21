//! Resumes a paused cluster for an operation that needs a server.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, Layout};
use compute::pausing::protocol::request_resume;
use compute::status::InstanceState;
use control_api::{Error, ErrorCode, error};
use tokio::time::{sleep, timeout};

use crate::probe::instance_status;

/// How long the cluster stays awake for the operation, however short its idle time is.
const AWAKE_TIME: Duration = Duration::from_secs(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster that is not meant to pause is paused only just after that change. Its writer may hang, which must not delay a failover.
const UNLIKELY_ANSWER_TIMEOUT: Duration = Duration::from_millis(250);
const RESUME_TIMEOUT: Duration = Duration::from_secs(60);
const STATUS_POLL: Duration = Duration::from_millis(20);

/// Restarts the cluster's idle time, and keeps it awake for some seconds. If it is paused, this waits until its writer is available,
/// and each reader is available or has failed to start. A writer that does not answer is not paused, so that is no error.
pub async fn resume(layout: &Layout) -> Result<()> {
    let cluster = Cluster::load(layout)?;
    let Some(writer) = cluster.writer() else { return Ok(()) };
    let may_pause = cluster
        .scaling
        .capacity
        .is_some_and(|range| range.pause_after_seconds.is_some());
    let limit = if may_pause {
        ANSWER_TIMEOUT
    } else {
        UNLIKELY_ANSWER_TIMEOUT
    };
    let resuming = match timeout(limit, request_resume(&layout.status_socket(&writer.name), AWAKE_TIME)).await {
        Ok(Ok(resuming)) if may_pause || resuming.is_some() => resuming,
        _ => return Ok(()),
    };
    let waiting = async {
        if let Some(mut resuming) = resuming {
            resuming.closed().await;
            wait_for_writer(layout).await?;
        }
        // The readers follow the writer, also when a client has resumed it a moment ago.
        for reader in cluster.readers() {
            while instance_status(layout, &reader.name)
                .await
                .is_ok_and(|status| status.is_paused)
            {
                sleep(STATUS_POLL).await;
            }
        }
        Ok(())
    };
    timeout(RESUME_TIMEOUT, waiting).await.with_context(|| {
        error!(Unavailable, "the cluster has not resumed within {RESUME_TIMEOUT:?}"; "`borealis status` shows its state")
    })?
}

/// If the resume fails, a new epoch begins, perhaps on another instance.
async fn wait_for_writer(layout: &Layout) -> Result<()> {
    loop {
        if let Some(writer) = Cluster::load(layout)?.writer()
            && let Ok(status) = instance_status(layout, &writer.name).await
        {
            match status.failure {
                Some(failure) => return Err(Error::from_text(ErrorCode::InvalidConfiguration, &failure).into()),
                None if status.state == InstanceState::Available => return Ok(()),
                None => {}
            }
        }
        sleep(STATUS_POLL).await;
    }
}
