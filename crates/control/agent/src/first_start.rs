//! The first start of a clone or a restored cluster. Its database has the original's superuser: before any client gets in, that gets a password of
//! its own. MariaDB's instance sees to that by itself, and has no inherited rules.

use std::cell::RefCell;
use std::rc::Weak;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::engine_name::EngineFacts;
use compute::pin::Pin;
use compute::status::InstanceState;
use supervision::Process;

use super::observation::look;
use super::state::{Agent, Shared};
use super::{password, settings};
use cluster_config::engines::postgresql::inherited_hba;
use cluster_config::maintenance::{self, Request};
use cluster_records::layout::{Cluster, Stage};
use daemon_clients::probe::instance_status;
use daemon_clients::resume::resume;

const POLL: Duration = Duration::from_millis(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns once the cluster is ready or removed.
pub(super) async fn attend(agent: Weak<RefCell<Agent>>) {
    while let Some(agent) = agent.upgrade() {
        let stage = agent.borrow().cluster.stage();
        match stage {
            Stage::Ready | Stage::Removed => return,
            Stage::Unfinished => {}
            Stage::Newborn if !agent.borrow().has_local_writer() => {}
            Stage::Newborn => {
                if let Err(error) = finish(&agent).await {
                    tracing::warn!(cluster = agent.borrow().layout.name(), "cluster.finish: {error:#}");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Does nothing while the writer is not there. It may break off anywhere and be done again.
async fn finish(agent: &Shared) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let writer = cluster.writer().context("no instance is the writer")?;
    let status = instance_status(&layout, &writer.name).await.unwrap_or_default();
    if status.is_paused {
        return resume(&layout).await;
    }
    let (InstanceState::Available, Some(pid)) = (status.state, status.postmaster_pid) else {
        return Ok(());
    };
    settings::exchange(agent).await?;
    if !cluster.is_created_empty() {
        password::record_administrator(agent).await?;
    }
    let mut has_old_password = false;
    if inherited_hba(&layout).try_exists()? {
        let request = Request::SetPassword(layout.password()?);
        has_old_password = !maintenance::ask::<bool>(&layout, &writer.name, request).await?;
        std::fs::rename(inherited_hba(&layout), layout.directory().join("pg_hba.conf"))?;
        // Otherwise a power cut could bring back the rules that admit no client, after the cluster is recorded as ready.
        std::fs::File::open(layout.directory())?.sync_all()?;
    }
    if let Some(signal) = cluster.engine.facts().reload_signal {
        Process::of(pid).context("the server has ended")?.signal(signal)?;
    }
    // A later writer on another host needs the access rules.
    settings::exchange(agent).await?;
    let pin = Pin::take(&layout.feed_socket(&writer.name)).await?;
    let ready = |cluster: &mut Cluster| {
        if let Some(further) = cluster
            .further
            .as_mut()
            .filter(|further| further.stage == Stage::Newborn)
        {
            (further.stage, further.born_lsn, further.has_old_password) =
                (Stage::Ready, pin.durable.raw(), has_old_password);
        }
        Ok(())
    };
    agent.borrow_mut().change(ready)?;
    // What is due starts at once.
    look(agent);
    Ok(())
}
