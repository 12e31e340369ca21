//! Starts, changes and stops a cluster's backup. The agent does this because it runs as the user of the backup process.

use std::time::Duration;

use anyhow::{Context, Result};
use control_api::{Error, error, require};

use super::component::Component;
use super::processes;
use super::state::Shared;
use backup_service::{NAME, config, repository, sources};
use cluster_records::backup::{BackupSettings, RestoreSource};
use cluster_records::layout::Stage;
use daemon_clients::daemon::Kind;

/// How long the process may take for its last incremental backup.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// Nothing changes unless the store can hold the backup repository. The result may be a warning.
pub(super) async fn begin(agent: &Shared, settings: BackupSettings) -> Result<Option<String>> {
    let (layout, stage) = (agent.borrow().layout.clone(), agent.borrow().cluster.stage());
    require!(stage == Stage::Ready, InvalidState, "the cluster is being created or removed";
        "`borealis cluster list` shows its state");
    super::settings::exchange(agent).await?;
    let (own, wanted) = (layout.clone(), settings.clone());
    let warning = super::blocking::run(move || repository::prepare(&own, &wanted)).await?;
    end_process(agent).await?;
    let stored = config::store(&layout, &settings);
    let mut agent = agent.borrow_mut();
    agent.cluster.stopped.retain(|name| name != NAME);
    agent.store();
    if config::exists(&layout)? && !agent.components.iter().any(|one| one.kind == Kind::Backup) {
        agent.add(Kind::Backup, NAME);
    }
    stored.map(|()| warning)
}

/// The storage nodes run as the agent's user, so they get a source only if the agent can read from it.
pub(super) async fn keep_source(agent: &Shared, source: RestoreSource) -> Result<()> {
    let home = agent.borrow().layout.home();
    super::blocking::run(move || sources::keep(&home, &source)).await?;
    Ok(())
}

/// The backup repository is left unchanged.
pub(super) async fn end(agent: &Shared) -> Result<()> {
    let layout = agent.borrow().layout.clone();
    super::settings::exchange(agent).await?;
    if !config::exists(&layout)? {
        return Err(config::missing(&layout).into());
    }
    // First the process, which would set the hold again.
    end_process(agent).await?;
    let released = daemon_clients::writers::set_backup_hold(&layout, None).await;
    let released = released
        .context(error!(
            Unavailable,
            "the backup continues, because its WAL hold cannot be released"
        ))
        .and_then(|()| config::remove(&layout));
    let mut agent = agent.borrow_mut();
    if let Err(error) = released {
        agent.add(Kind::Backup, NAME);
        let hint = "`borealis status` shows whether the control process runs";
        return Err(Error::from(error).or_hint(hint).into());
    }
    agent.cluster.stopped.retain(|name| name != NAME);
    agent.cluster.metrics.remove(NAME);
    agent.store();
    Ok(())
}

/// Ends the backup process, if there is one, and forgets it.
async fn end_process(agent: &Shared) -> Result<()> {
    let is_backup = |one: &&mut Component| one.kind == Kind::Backup;
    let running = agent
        .borrow_mut()
        .components
        .iter_mut()
        .find(is_backup)
        .and_then(|one| {
            one.stopped = true;
            one.process()
        });
    if let Some(process) = running {
        process.signal(rustix::process::Signal::CONT)?;
        processes::end(process, STOP_LIMIT).await?;
    }
    let mut agent = agent.borrow_mut();
    // The agent collects its child.
    let now = agent.began.elapsed();
    for one in agent.components.iter_mut().filter(is_backup) {
        one.look(now);
    }
    agent.components.retain(|one| one.kind != Kind::Backup);
    Ok(())
}
