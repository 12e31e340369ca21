//! Resets the administrator's password, in the database and in `DIR/secrets/password`.
//!
//! Invariant: the new password is durable in a pending file before the database gets it, and that file replaces the old one only after
//! the commit. The agent retries for as long as a pending file exists, so the two agree again after any crash.
//! With several hosts the metadata store has the pending file, and the writer's host applies it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::Mutex;

use super::auto_pause::Rounds;
use super::state::Shared;
use super::{blocking, settings};
use cluster_config::maintenance::{self, Request};
use cluster_config::passwords::{self, Schedule};
use cluster_config::shared_files::{PASSWORD_ROTATION, PENDING_PASSWORD};
use cluster_records::global;
use cluster_records::layout::{ADMINISTRATOR, Layout};
use control_api::{Error, require};
use daemon_clients::probe::instance_status;
use daemon_clients::writers::Source;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Held while a password is reset or rotated.
pub(super) static CHANGING: Mutex<()> = Mutex::const_new(());

pub(super) async fn reset(agent: &Shared, password: &str) -> Result<()> {
    let _changing = CHANGING.lock().await;
    let layout = agent.borrow().layout.clone();
    let writer = available_writer(agent).await.context("the password is unchanged")?;
    write(&layout, PENDING_PASSWORD, password.to_owned()).await?;
    let hint = "the reset is retried until it succeeds; `borealis connection-string` then shows the new password";
    let applied = apply(agent, &writer).await;
    Ok(applied.map_err(|error| Error::from(error).with_hint(hint))?)
}

/// Completes the interrupted resets of all clusters. It never returns.
pub(super) async fn complete_interrupted(first: Shared) {
    let mut rounds = Rounds::default();
    loop {
        for agent in rounds.begin(&first) {
            let (_changing, layout) = (CHANGING.lock().await, agent.borrow().layout.clone());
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

/// Records the name that the administrator has in the database.
pub(super) async fn record_administrator(agent: &Shared) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let writer = Source::of(&layout, &cluster).await?.name;
    let name: String = maintenance::ask(&layout, &writer, Request::Administrator).await?;
    if name != layout.administrator()? {
        write(&layout, ADMINISTRATOR, name).await?;
    }
    Ok(())
}

/// Changes the rotation schedule. The caller holds [`CHANGING`].
pub(super) async fn update_schedule(agent: &Shared, change: impl FnOnce(&mut Schedule) -> Result<()>) -> Result<()> {
    settings::exchange(agent).await?;
    let layout = agent.borrow().layout.clone();
    let before = passwords::schedule(&layout)?;
    let mut schedule = before.clone();
    change(&mut schedule)?;
    if schedule != before {
        write(&layout, PASSWORD_ROTATION, serde_json::to_string(&schedule)?).await?;
    }
    Ok(())
}

pub(super) async fn write(layout: &Layout, name: &'static str, line: String) -> Result<()> {
    let layout = layout.clone();
    blocking::run(move || passwords::write(&layout, name, &line)).await
}

pub(super) async fn available_writer(agent: &Shared) -> Result<String> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    global::refuse_secondary(&layout)?;
    let writer = Source::of(&layout, &cluster).await?.name;
    let status = instance_status(&layout, &writer).await.unwrap_or_default();
    require!(status.accepts_clients() && !status.is_receiver, Unavailable, "the writer is not available";
        "`borealis status` shows why");
    super::write_quorum::require(&layout).await?;
    Ok(writer)
}

/// Completes the pending reset, if there is one.
pub(super) async fn apply(agent: &Shared, writer: &str) -> Result<()> {
    let layout = &agent.borrow().layout.clone();
    // Another host may have completed this reset, and a later one.
    settings::exchange(agent).await?;
    if !pending_file(layout).try_exists()? {
        return Ok(());
    }
    let (pending, current) = (pending_file(layout), layout.secret_file("password"));
    let password = fs::read_to_string(&pending).with_context(|| format!("read {}", pending.display()))?;
    update_schedule(agent, |schedule| {
        schedule.note_reset();
        Ok(())
    })
    .await?;
    maintenance::ask::<()>(layout, writer, Request::RestoreAccount(password.trim().to_owned())).await?;
    daemon_clients::writers::catch_up_all(layout).await?;
    // A backtrack may have changed the name. During an upgrade, the instance may not know this request yet.
    if let Err(error) = record_administrator(agent).await {
        tracing::warn!(
            cluster = layout.name(),
            "password.reset: the administrator's name was not checked: {error:#}"
        );
    }
    fs::rename(&pending, &current).with_context(|| format!("rename {}", pending.display()))?;
    File::open(current.parent().context("a file has a folder")?)?.sync_all()?;
    tracing::info!(cluster = layout.name(), "password.reset");
    settings::exchange(agent).await
}

fn pending_file(layout: &Layout) -> PathBuf {
    layout.directory().join(PENDING_PASSWORD)
}
