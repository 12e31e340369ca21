//! Resets the administrator's password, in the database and in `DIR/secrets/password`.
//!
//! Invariant: the new password is durable in a pending file before the database gets it, and that file replaces the old one only after
//! the commit. The agent retries for as long as a pending file exists, so the two agree again after any crash.
//! With several hosts the metadata store has the pending file, and the writer's host applies it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use compute::status::InstanceState;
use tokio::sync::Mutex;

use super::requests::Shared;
use super::{blocking, settings};
use cluster_config::layout::Layout;
use cluster_config::maintenance::{self, Request};
use cluster_config::probe::instance_status;
use cluster_config::shared_files::{self, PENDING_PASSWORD};
use control_api::{Error, error, require};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Held while a pending file is written or applied.
static RESETTING: Mutex<()> = Mutex::const_new(());

pub(super) async fn reset(agent: &Shared, password: &str) -> Result<()> {
    let _resetting = RESETTING.lock().await;
    let layout = agent.borrow().layout.clone();
    let writer = available_writer(agent).await.context("the password is unchanged")?;
    let (own, text) = (layout.clone(), format!("{password}\n").into_bytes());
    match layout.hosts_file().try_exists()? {
        true => blocking::run(move || shared_files::update(&own, PENDING_PASSWORD, |_| Ok(Some(text.clone())))).await?,
        false => compute::files::replace(&pending_file(&layout), &text)?,
    }
    let hint = "the reset is retried until it succeeds; `borealis connection-string` then shows the new password";
    let applied = apply(agent, &writer).await;
    Ok(applied.map_err(|error| Error::from(error).with_hint(hint))?)
}

/// Completes the interrupted resets of all clusters. It never returns.
pub(super) async fn complete_interrupted(first: Shared) {
    loop {
        for agent in super::all(&first) {
            let (_resetting, layout) = (RESETTING.lock().await, agent.borrow().layout.clone());
            let has_local_writer = agent.borrow().has_local_writer();
            if pending_file(&layout).exists()
                && has_local_writer
                && let Ok(writer) = available_writer(&agent).await
                && let Err(error) = apply(&agent, &writer).await
            {
                tracing::warn!(cluster = layout.name(), "password.reset: {error:#}");
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn available_writer(agent: &Shared) -> Result<String> {
    let (layout, writer) = (agent.borrow().layout.clone(), agent.borrow().cluster.writer().cloned());
    let writer = writer.context(error!(InvalidState, "no instance is the writer"))?.name;
    let status = instance_status(&layout, &writer).await.unwrap_or_default();
    require!(status.state == InstanceState::Available, Unavailable, "the writer is not available"; "`borealis status` shows why");
    super::write_quorum::require(&layout).await?;
    Ok(writer)
}

async fn apply(agent: &Shared, writer: &str) -> Result<()> {
    let layout = &agent.borrow().layout.clone();
    // Another host may have completed this reset, and a later one.
    settings::exchange(agent).await?;
    if !pending_file(layout).try_exists()? {
        return Ok(());
    }
    let (pending, current) = (pending_file(layout), layout.secret_file("password"));
    let password = fs::read_to_string(&pending).with_context(|| format!("read {}", pending.display()))?;
    maintenance::ask::<()>(layout, writer, Request::RestoreAccount(password.trim().to_owned())).await?;
    fs::rename(&pending, &current).with_context(|| format!("rename {}", pending.display()))?;
    File::open(current.parent().context("a file has a folder")?)?.sync_all()?;
    tracing::info!(cluster = layout.name(), "password.reset");
    settings::exchange(agent).await
}

fn pending_file(layout: &Layout) -> PathBuf {
    layout.directory().join(PENDING_PASSWORD)
}
